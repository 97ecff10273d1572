import { Warnings } from '../client/callbacks/warnings.ts';
import { ClientCore, type Reply } from '../client/client-core.ts';
import type { Connections } from '../client/connections/connections.ts';
import type { ClientIo } from '../client/connections/link.ts';
import { Router } from '../client/connections/router.ts';
import { valueOfNote } from '../client/results/note-json.ts';
import { checkRequest } from '../protocol/frame.ts';
import type { LogLine } from '../protocol/operations/job-events.ts';
import type { Note } from '../protocol/operations/notes.ts';
import type { ReleasedJob } from '../protocol/operations/pops.ts';
import { Op, type RequestOp, type Requests } from '../protocol/operations.ts';
import type { TestedAttempt } from './test-job-types.ts';

type Request = { [O in RequestOp]: { readonly op: O; readonly body: Requests[O] } }[RequestOp];

/** A router that is never started knows no broker, so it uses neither of these. */
const NO_CONNECTIONS = {} as Connections;
const NO_ROUTES = {
  seeds: [],
  requestTimeoutMs: 0,
  refreshMs: 0,
  backoff: { baseMs: 0, factor: 1, capMs: 0, jitter: false },
};

/** Answers a worker's requests about one job in place of a broker, and records what they would have done to it. */
export class RecordingCore extends ClientCore {
  #recorded: Partial<TestedAttempt> = {};
  readonly #lastProgressJson: string;

  constructor(io: ClientIo, lastProgressJson: string) {
    super(io, new Router(io, NO_CONNECTIONS, NO_ROUTES), NO_CONNECTIONS, 'test', 0, new Warnings(io.clock));
    this.#lastProgressJson = lastProgressJson;
  }

  get recorded(): Partial<TestedAttempt> {
    return this.#recorded;
  }

  override async askLeader<O extends RequestOp>(_brokerName: string, op: O, body: Requests[O]): Promise<Reply<O>> {
    checkRequest(op, body);
    // As at a broker, the first end counts.
    if (this.#recorded.state === undefined)
      this.#recorded = { ...this.#recorded, ...effectOf({ op, body } as Request, this.#recorded) };

    // Each kind of request finds its fields of a success here.
    const success: object = {
      checkpoint: 1,
      expired: [],
      errors: [],
      lost: [],
      isFair: true,
      json: this.#lastProgressJson,
    };
    return { body: success, raw: new Uint8Array() } as Reply<O>;
  }
}

const linesOf = ({ json }: Note): string[] => (JSON.parse(json) as LogLine[]).map(([, text]) => text);

function effectOf({ op, body }: Request, { lines = [] }: Partial<TestedAttempt>): Partial<TestedAttempt> {
  switch (op) {
    case Op.popAck:
    case Op.popAckRanges:
      return { state: 'finished' };
    case Op.popNotes: {
      if (body.kind === 'log') return { lines: [...lines, ...body.notes.flatMap(linesOf)] };

      const value = valueOfNote(body.notes.at(-1)?.json);
      return body.kind === 'result' ? { state: 'finished', result: value } : { progress: value };
    }
    case Op.popChange:
      if (body.begun === false) return { state: 'postponed', delayMs: body.invisibleMs };
      return body.state === 'failed' ? { state: 'retrying', delayMs: body.invisibleMs, reason: body.reason ?? '' } : {};
    case Op.popRelease: {
      const { as, invisibleMs: delayMs, reason } = body.jobs[0] as ReleasedJob;
      if (as !== 'failed') return { state: 'postponed', delayMs };
      return { state: 'retrying', delayMs, reason: body.reasons[reason] ?? '' };
    }
    case Op.groupBackOff:
      return { state: 'postponed', delayMs: body.forMs, backOff: 'group' };
    case Op.popBackOff:
      return { state: 'postponed', delayMs: body.forMs, backOff: 'key' };
    case Op.popDeadLetter:
      return { state: 'deadLetter', reason: body.reason ?? '' };
    default:
      return {};
  }
}
