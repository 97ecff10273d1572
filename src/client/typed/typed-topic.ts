import { isAsyncFunction } from 'node:util/types';
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { checkTopicName } from '../../protocol/names.ts';
import { type Field, refused, text } from '../options/field.ts';
import { Shape } from '../options/shape.ts';
import { asynchronous, parseBody } from './json-body.ts';

/** A topic with a schema for its bodies, made by defineTopic(). Only clients know the schema. */
export interface TypedTopic<Input = unknown, Output = unknown, ReplyInput = unknown, ReplyOutput = unknown> {
  readonly name: string;
  readonly schema: StandardSchemaV1<Input, Output>;
  readonly replySchema: StandardSchemaV1<ReplyInput, ReplyOutput> | undefined;
  /**
   * Checks a message that no consumer of this topic has checked, such as a dead letter or the result of a pull.
   * @returns the schema's output @throws InvalidBodyError
   */
  readonly parse: (message: { text(): string }) => Output;
}

/** Options of defineTopic(). */
export interface TypedTopicOptions<ReplyInput = unknown, ReplyOutput = unknown> {
  /** Schema of the replies to requests on this topic. Default: replies are not checked. */
  readonly reply?: StandardSchemaV1<ReplyInput, ReplyOutput>;
}

/** What producers send to a typed topic: the input of its schema. */
export type BodyOf<T extends TypedTopic> = StandardSchemaV1.InferInput<T['schema']>;
/** What consumers of a typed topic get as `message.data`: the output of its schema. */
export type DataOf<T extends TypedTopic> = [T] extends [never] ? unknown : StandardSchemaV1.InferOutput<T['schema']>;
/** What consumers of a typed topic pass to `message.reply()`. */
export type ReplyBodyOf<T extends TypedTopic> = [T] extends [never]
  ? unknown
  : StandardSchemaV1.InferInput<NonNullable<T['replySchema']>>;
/** What a request on a typed topic gets as `reply.data`. */
export type ReplyDataOf<T extends TypedTopic> = [T] extends [never]
  ? unknown
  : StandardSchemaV1.InferOutput<NonNullable<T['replySchema']>>;

const SCHEMA: Field<StandardSchemaV1> = {
  allowed: 'a Standard Schema, such as one of Zod, Valibot or ArkType',
  read(value, name) {
    if (!isSchema(value)) throw refused(name, SCHEMA.allowed, value);
    // Other asynchronous schemas show only when they get a value.
    const isAsync = isAsyncFunction(value['~standard'].validate) || (value as { async?: unknown }).async === true;
    if (isAsync) throw asynchronous(`${name} is asynchronous`);
    return value;
  },
};
const OPTIONS = new Shape<TypedTopicOptions>(
  'options of defineTopic()',
  { reply: SCHEMA },
  { known: { replySchema: 'reply' } },
);

/**
 * Gives a topic a schema. Use the result in place of the name: producers and consumers then check each body, and the
 * compiler knows its type. It does not create the topic.
 *
 *     const orders = defineTopic('orders', z.object({ id: z.string(), total: z.number() }));
 *
 * @param schema any synchronous Standard Schema, such as one of Zod, Valibot or ArkType
 * @throws LedgerError BAD_NAME, BAD_REQUEST
 */
export function defineTopic<Input, Output, ReplyInput = unknown, ReplyOutput = unknown>(
  name: string,
  schema: StandardSchemaV1<Input, Output>,
  options: TypedTopicOptions<ReplyInput, ReplyOutput> = {},
): TypedTopic<Input, Output, ReplyInput, ReplyOutput> {
  checkTopicName(text.read(name, 'name'));
  SCHEMA.read(schema, 'schema');
  OPTIONS.read(options);
  const what = `the body from ${name}`;
  const parse = (message: { text(): string }): Output => parseBody(schema, message, what);
  return Object.freeze({ name, schema, replySchema: options.reply, parse });
}

function isSchema(value: unknown): value is StandardSchemaV1 {
  return typeof (value as Partial<StandardSchemaV1> | null | undefined)?.['~standard']?.validate === 'function';
}

/** Goes by the fields, because a package of shared definitions may have its own copy of this library. */
export function isTypedTopic(value: unknown): value is TypedTopic {
  if (typeof value !== 'object' || value === null) return false;
  const { name, schema, parse } = value as Partial<TypedTopic>;
  return typeof name === 'string' && typeof parse === 'function' && isSchema(schema);
}

/** The name of a typed topic. Any other value is returned as it is, for the caller's own check. */
export function nameOf(topic: string | TypedTopic): string {
  return isTypedTopic(topic) ? topic.name : topic;
}

/** A name or a typed topic, which stays what it is. */
export const TOPIC: Field<string | TypedTopic> = {
  allowed: 'a string or a result of defineTopic()',
  read(value, name) {
    if (isTypedTopic(value)) return value;
    if (typeof value === 'object' && value !== null) throw refused(name, TOPIC.allowed, value);
    return text.read(value, name);
  },
};

/** A name or a typed topic, converted to the name. */
export const TOPIC_NAME: Field<string> = {
  allowed: TOPIC.allowed,
  read: (value, name) => nameOf(TOPIC.read(value, name)),
};
