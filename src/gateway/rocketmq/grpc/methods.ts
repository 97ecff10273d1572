import {
  create,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf';
import { type GrpcCall, GrpcError, type GrpcMethod, GrpcStatus } from '../../../io/grpc.ts';
import type { CallCounts } from '../call-counts.ts';
import { CodeSchema, MessagingService } from './definition/rocketmq-v2_pb.ts';
import { fillNamespace } from './namespace.ts';
import { RefusedRequest, type Status } from './status.ts';

type Methods = (typeof MessagingService)['method'];
export type MethodName = keyof Methods;
export type Request<M extends MethodName> = MessageShape<Methods[M]['input']>;
export type Response<M extends MethodName> = MessageInitShape<Methods[M]['output']>;

/** One handler for each method of RocketMQ's service. `C` is what the handlers know about a call. */
export type Handlers<C> = {
  readonly [M in MethodName]: Methods[M]['methodKind'] extends 'unary'
    ? (request: Request<M>, call: C) => Promise<Response<M>>
    : Methods[M]['methodKind'] extends 'server_streaming'
      ? (request: Request<M>, call: C) => AsyncIterable<Response<M>>
      : (requests: AsyncIterable<Request<M>>, call: C) => AsyncIterable<Response<M>>;
};

/** What the answers of all methods but telemetry have in common. */
interface AnyAnswer {
  readonly status?: Status;
  readonly content?: { readonly case?: string; readonly value?: unknown };
}
type Answers = AsyncIterable<AnyAnswer> | readonly AnyAnswer[];
type AnyHandler<C> = (request: unknown, call: C) => unknown;

const CODE_NAMES = new Map(CodeSchema.values.map(({ number, name }) => [number, name]));
const STATUS_NAMES = new Map<unknown, string>(Object.entries(GrpcStatus).map(([name, status]) => [status, name]));
const codeName = (code: number | undefined): string => CODE_NAMES.get(code ?? 0) ?? 'OTHER';
const statusName = (error: unknown): string =>
  STATUS_NAMES.get(error instanceof GrpcError && error.status) ?? 'internal';

/**
 * Decodes the requests and encodes the answers of all methods.
 * @param enter called before each handler. It may throw RefusedRequest, which is the answer then, or GrpcError
 * @returns by path, for grpcServer()
 */
export function grpcMethods<C>(
  handlers: Handlers<C>,
  enter: (call: GrpcCall) => Promise<C>,
  counts: Pick<CallCounts, 'nowMs' | 'count'>,
): ReadonlyMap<string, GrpcMethod> {
  const methods = new Map<string, GrpcMethod>();
  for (const method of MessagingService.methods) {
    const { name, methodKind } = method;
    const handler = handlers[method.localName as MethodName] as AnyHandler<C>;
    const { decode, encode, refusal } = codecOf(method);
    const unary = async (bytes: Uint8Array, call: GrpcCall): Promise<Uint8Array> => {
      const startedMs = counts.nowMs();
      try {
        const answer = (await enter(call).then(
          (entered) => handler(decode(bytes, call), entered),
          refusal,
        )) as AnyAnswer;
        const encoded = encode(answer);
        counts.count(name, codeName(answer.status?.code), startedMs);
        return encoded;
      } catch (error) {
        counts.count(name, statusName(error), startedMs);
        throw error;
      }
    };
    const refusals = (error: unknown): Answers => [refusal(error)];
    const serverStream = async function* (
      requests: AsyncIterable<Uint8Array>,
      call: GrpcCall,
    ): AsyncGenerator<Uint8Array> {
      const startedMs = counts.nowMs();
      let code: number | undefined;
      try {
        const request = decode(await only(requests), call);
        for await (const answer of await enter(call).then(
          (entered) => handler(request, entered) as Answers,
          refusals,
        )) {
          if (answer.content?.case === 'status') code = (answer.content.value as AnyAnswer['status'])?.code;
          yield encode(answer);
        }
        counts.count(name, codeName(code), startedMs);
      } catch (error) {
        counts.count(name, statusName(error), startedMs);
        throw error;
      }
    };
    // Telemetry is open as long as the client lives, so it is not counted.
    const bothStream = async function* (
      requests: AsyncIterable<Uint8Array>,
      call: GrpcCall,
    ): AsyncGenerator<Uint8Array> {
      let isRefused = false;
      const answers = enter(call).then(
        (entered) =>
          handler(
            each(requests, (bytes) => decode(bytes, call)),
            entered,
          ) as Answers,
        (error) => {
          isRefused = true;
          return refusals(error);
        },
      );
      yield* each(await answers, encode);
      // Some clients open the stream again, for ever, if the server ends it first.
      if (isRefused) await ended(requests);
    };
    const isUnary = methodKind === 'unary';
    const stream = methodKind === 'server_streaming' ? serverStream : bothStream;
    methods.set(
      `/${MessagingService.typeName}/${name}`,
      isUnary ? { kind: 'unary', answer: unary } : { kind: 'stream', answer: stream },
    );
  }
  return methods;
}

interface Codec {
  /** @throws GrpcError */
  readonly decode: (bytes: Uint8Array, call: GrpcCall) => unknown;
  readonly encode: (answer: unknown) => Uint8Array;
  /** The answer for a RefusedRequest. Other errors are thrown again. */
  readonly refusal: (error: unknown) => AnyAnswer;
}

function codecOf({ name, input, output }: DescMethod): Codec {
  const decode = (bytes: Uint8Array, call: GrpcCall): unknown => {
    try {
      const request = fromBinary(input, bytes);
      fillNamespace(request as object, call);
      return request;
    } catch (error) {
      throw new GrpcError(
        GrpcStatus.invalidArgument,
        `the request of ${name} cannot be decoded: ${(error as Error).message}`,
      );
    }
  };
  const encode = (answer: unknown): Uint8Array => toBinary(output, create(output, answer as Record<string, unknown>));
  const refusal = (error: unknown): AnyAnswer => {
    if (!(error instanceof RefusedRequest)) throw error;
    const { status } = error;
    const choice = output.field['status']?.oneof;
    return choice === undefined ? { status } : { [choice.localName]: { case: 'status', value: status } };
  };
  return { decode, encode, refusal };
}

async function* each<T, R>(values: AsyncIterable<T> | Iterable<T>, change: (value: T) => R): AsyncGenerator<R> {
  for await (const value of values) yield change(value);
}

async function ended(values: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of values);
}

/** The request of a call whose answer is a stream. @throws GrpcError */
export async function only<T>(values: AsyncIterable<T>): Promise<T> {
  for await (const value of values) return value;
  throw new GrpcError(GrpcStatus.invalidArgument, 'the call has no request');
}
