import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { type GrpcCall, GrpcError, type GrpcMethod, GrpcStatus } from '../../../io/grpc.ts';
import { MessagingService } from './definition/rocketmq-v2_pb.ts';
import { only } from './methods.ts';
import { Outbox } from './outbox.ts';

const SERVICE = 'grpc.health.v1.Health';
/** The empty name stands for the whole server. */
const KNOWN_SERVICES: readonly string[] = ['', MessagingService.typeName];

/** An encoded HealthCheckResponse, whose only field is the status. */
const response = (status: number): Uint8Array => Uint8Array.of(0x08, status);
const SERVING = response(1);
const NOT_SERVING = response(2);
const SERVICE_UNKNOWN = response(3);

/**
 * gRPC's standard health service, for load balancers. It needs no login. A gateway serves until its broker stops: it
 * passes calls on to the leaders, so the state of its own replica does not matter.
 */
export class Health {
  /** For grpcServer(). */
  readonly methods: ReadonlyMap<string, GrpcMethod> = new Map<string, GrpcMethod>([
    [`/${SERVICE}/Check`, { kind: 'unary', answer: (request) => this.#check(request) }],
    [`/${SERVICE}/Watch`, { kind: 'stream', answer: (requests, call) => this.#watch(requests, call) }],
  ]);
  readonly #watchers = new Set<Outbox<Uint8Array>>();
  #isServing = true;

  /** Notifies the watchers and ends their calls, for which a stopping server would wait otherwise. */
  stopServing(): void {
    this.#isServing = false;
    for (const watcher of this.#watchers) watcher.end();
  }

  async #check(request: Uint8Array): Promise<Uint8Array> {
    if (!isKnown(request))
      throw new GrpcError(GrpcStatus.notFound, `the only service of this server is ${MessagingService.typeName}`);
    return this.#isServing ? SERVING : NOT_SERVING;
  }

  async *#watch(requests: AsyncIterable<Uint8Array>, { signal }: GrpcCall): AsyncGenerator<Uint8Array> {
    const isServed = isKnown(await only(requests));
    if (this.#isServing && !signal.aborted) {
      const watcher = new Outbox<Uint8Array>();
      watcher.push(isServed ? SERVING : SERVICE_UNKNOWN);
      signal.addEventListener('abort', () => watcher.end());
      this.#watchers.add(watcher);
      try {
        yield* watcher;
      } finally {
        this.#watchers.delete(watcher);
      }
    }
    yield NOT_SERVING;
  }
}

/** @param request an encoded HealthCheckRequest, whose field 1 names the service @throws GrpcError */
function isKnown(request: Uint8Array): boolean {
  const reader = new BinaryReader(request);
  let service = '';
  try {
    while (reader.pos < reader.len) {
      const [field, type] = reader.tag();
      if (field === 1 && type === WireType.LengthDelimited) service = reader.string();
      else reader.skip(type, field);
    }
  } catch (error) {
    throw new GrpcError(
      GrpcStatus.invalidArgument,
      `the health request cannot be decoded: ${(error as Error).message}`,
    );
  }
  return KNOWN_SERVICES.includes(service);
}
