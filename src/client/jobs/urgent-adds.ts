import { asLedgerError, type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { GroupPort } from '../admin/group-port.ts';
import { JobAdmin } from '../admin/jobs.ts';
import type { ClientCore } from '../client-core.ts';
import type { OrderedTarget } from '../producing/bulks/call-order.ts';
import type { AddedJob } from '../results/types.ts';
import type { AnyMessage } from '../types.ts';
import { ADD_FIELDS, type AddOptions } from './job-options.ts';
import type { Registration } from './registration.ts';

type Urgency = Pick<AddOptions, 'runNow' | 'delayMs' | 'delayTimeLevel' | 'deliverAt' | 'after'>;

/** A broker group that is down must not hold up a job that another one can take. */
const CHECK_MS = 2_000;
/** After any other error of the check, it is not known whether the job could go next. */
const REFUSALS: readonly ErrorCode[] = [
  'GROUP_MODE_CONFLICT',
  'TOO_MANY',
  'FEATURE_LEVEL',
  'UNKNOWN_OPERATION',
  'NO_PERMISSION',
];

/** @throws LedgerError BAD_REQUEST */
export function isUrgent(job: Urgency): boolean {
  if (!ADD_FIELDS.runNow.read(job.runNow ?? false, 'runNow')) return false;

  const wait = (['delayMs', 'delayTimeLevel', 'deliverAt', 'after'] as const).find((name) => job[name] !== undefined);
  if (wait === undefined) return true;
  throw new LedgerError('BAD_REQUEST', `runNow cannot be combined with ${wait}, which makes the job wait: remove one`);
}

/** Adds jobs with `runNow` in three steps: it asks whether they could go next, stores them, and makes them urgent. */
export class UrgentAdds {
  readonly #core: ClientCore;
  readonly #registration: Registration;
  readonly #plain: OrderedTarget;

  /** @param plain stores a job that has no `runNow` */
  constructor(core: ClientCore, registration: Registration, plain: OrderedTarget) {
    this.#core = core;
    this.#registration = registration;
    this.#plain = plain;
  }

  /** The target for one call. A refusal fails only its urgent jobs. @param count of those */
  targetFor(count: number): OrderedTarget {
    let refusal: LedgerError | null = null;
    const ready = this.check(count).catch((error: unknown) => {
      refusal = asLedgerError(error);
    });

    const store = async (given: AnyMessage & Urgency): Promise<AddedJob> => {
      const { runNow: _, ...job } = given;
      if (!isUrgent(given)) return this.#plain.store(job);
      if (refusal !== null) throw refusal;
      return this.#hasten(await this.#plain.store(job));
    };
    return { ...this.#plain, store, ...(count > 0 && { ready: ready.then(() => null) }) };
  }

  /** @throws LedgerError if this many new jobs could not go next */
  async check(count: number): Promise<void> {
    if (count === 0) return;

    const { topic, group } = this.#registration.names;
    const port = new GroupPort(this.#core).within(CHECK_MS);
    await this.#registration.beforeAdding(this.#plain.timeoutMs, async () => {
      const present = (await port.brokerNames(topic)).filter((name) => !port.isFormerAndAway(topic, name));
      await port.only(present).all(Op.jobUrgentCheck, { topic, group, count }, { fatal: REFUSALS });
    });
  }

  /** Never rejects: the job is stored, and an error would make the caller add it again. */
  async #hasten(added: AddedJob): Promise<AddedJob> {
    const { topic, group } = this.#registration.names;
    const port = new GroupPort(this.#core);
    const admin = new JobAdmin(added.duplicate === true ? port : port.only([added.brokerName]));
    try {
      await admin.runNow(group, topic, added.msgId, { ownGroupOnly: true });
      return added;
    } catch (thrown) {
      const error = asLedgerError(thrown);
      this.#core.warnings.of(`runNow of a new job in ${topic}`)(error);
      return { ...added, runNowError: { code: error.code, message: error.message } };
    }
  }
}
