import type { ClientCount } from '../gateway-counts.ts';
import { RemotingError, ResponseCode } from './codes.ts';
import type { Answer, RemotingConnection } from './connection.ts';
import { Fields } from './fields.ts';
import type { Handlers, Heartbeat, RemotingPart, RemotingRequest } from './request.ts';

/** Of producers, and again of consumers, in one client. */
export const MAX_GROUPS = 1_000;
const MAX_CLIENT_ID_CHARACTERS = 255;
/** Each client for Java has this producer, for messages that its consumers send back. */
const INNER_PRODUCER = 'CLIENT_INNER_PRODUCER';

interface Client {
  readonly language: string;
  readonly kinds: readonly string[];
}

/** Passes the heartbeats and farewells of clients on to the other parts, and counts the clients. */
export class Clients implements RemotingPart {
  readonly handlers: Handlers = {
    heartbeat: (request) => this.#heartbeat(request),
    unregisterClient: (request) => this.#unregister(request),
  };
  readonly #parts: readonly RemotingPart[];
  readonly #clients = new Map<RemotingConnection, Client>();

  constructor(parts: readonly RemotingPart[]) {
    this.#parts = parts;
  }

  counts(): ClientCount[] {
    const all = [...this.#clients.values()].flatMap(({ language, kinds }) => kinds.map((kind) => ({ kind, language })));
    const alike = Map.groupBy(all, ({ kind, language }) => `${kind} ${language}`);
    return [...alike.values()].flatMap((list) => list.slice(0, 1).map((first) => ({ ...first, count: list.length })));
  }

  /**
   * The answer does not offer heartbeats without subscriptions, so each heartbeat is complete, whichever broker gets
   * it.
   */
  async #heartbeat(request: RemotingRequest): Promise<Answer> {
    const { connection, language } = request;
    const heartbeat = heartbeatOf(Fields.ofJson(request.body));
    const kinds = [
      ...(heartbeat.producerGroups.length > 0 ? ['remoting_producer'] : []),
      ...(heartbeat.consumers.length > 0 ? ['remoting_consumer'] : []),
    ];
    const isNew = !this.#clients.has(connection);
    this.#clients.set(connection, { language: language.toLowerCase(), kinds });
    if (isNew) connection.whenClosed(() => this.#clients.delete(connection));
    await Promise.all(this.#parts.map(async (part) => part.heartbeat?.(heartbeat, request)));
    return {};
  }

  async #unregister(request: RemotingRequest): Promise<Answer> {
    const { fields } = request;
    const farewell = {
      clientId: clientIdOf(fields),
      producerGroup: fields.text('producerGroup', ''),
      consumerGroup: fields.text('consumerGroup', ''),
    };
    await Promise.all(this.#parts.map(async (part) => part.unregister?.(farewell, request)));
    return {};
  }
}

function heartbeatOf(body: Fields): Heartbeat {
  const producers = body.objects('producerDataSet');
  const consumers = body.objects('consumerDataSet');
  if (producers.length > MAX_GROUPS || consumers.length > MAX_GROUPS)
    throw new RemotingError(
      ResponseCode.INVALID_PARAMETER,
      `the client has ${producers.length} producer groups and ${consumers.length} consumer groups; the limit is ${MAX_GROUPS} of each`,
    );
  const producerGroups = producers
    .map((producer) => producer.text('groupName'))
    .filter((group) => group !== INNER_PRODUCER);
  return { clientId: clientIdOf(body), producerGroups, consumers };
}

function clientIdOf(fields: Fields): string {
  const clientId = fields.text('clientID');
  if (clientId !== '' && clientId.length <= MAX_CLIENT_ID_CHARACTERS) return clientId;
  throw new RemotingError(
    ResponseCode.INVALID_PARAMETER,
    `the client id has ${clientId.length} characters; allowed are 1 to ${MAX_CLIENT_ID_CHARACTERS}: change the client's instanceName`,
  );
}
