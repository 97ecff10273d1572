import type { TopicShare } from '../protocol/operations/routes.ts';
import { prioritiesField } from '../protocol/priorities.ts';
import { ByteReader, ByteWriter, MalformedBytes } from './byte-cursor.ts';
import type {
  AppliedTopic,
  BrokerKey,
  BrokerRecord,
  BrokerRole,
  GroupRecord,
  GroupReplica,
  MemberState,
  TopicRecord,
} from './records.ts';

/**
 * A record is encoded once, by its owner, and passed on unchanged. So fields that a later release appends survive
 * brokers that do not know them, and two records are equal if their bytes are equal.
 */
export const ItemKind = { broker: 1, state: 2, group: 3, topic: 4, fragment: 5, user: 128 } as const;
/** Items of this kind and above travel only between brokers that share a secret. */
export const FIRST_CONFIDENTIAL_KIND = 128;

/** Larger records are rejected by their owner. A placement on 100 groups with the longest names fits. */
export const MAX_RECORD_BYTES = 8 * 1024;
export const MAX_NAME_BYTES = 255;
const MAX_ADDRESS_BYTES = 300;
const MAX_LISTED_REPLICAS = 64;
const MAX_PLACES = 1_024;
const MAX_QUEUES = 0xffff;

const ROLES: readonly BrokerRole[] = ['none', 'follower', 'candidate', 'leader', 'learner'];
const STATES: readonly MemberState[] = ['alive', 'suspect', 'dead'];
const BELOW_RESERVE = 1;
const LAGGING = 2;
const HAS_IP = 4;
const GROUP_REMOVED = 1;
const HAS_LEVEL = 2;
const MESSAGE_TYPES = ['normal', 'fifo'] as const;
const DELETED = 1;
/** The topic has as many priorities as each place has queues. */
const HAS_PRIORITIES = 2;
/** Marks a place that has no permissions of its own: those of the topic apply. */
const TOPIC_PERM = 0xff;

/** A report about a broker without its record: `by` reports `state` for this `version` of `broker`. */
export interface StateItem {
  readonly broker: BrokerKey;
  readonly version: number;
  readonly state: MemberState;
  /** A connection was reset or refused: the process is gone, not merely silent. */
  readonly reset: boolean;
  readonly by: BrokerKey;
}

const scratch = new ByteWriter(MAX_RECORD_BYTES);

/** @throws RangeError when the record is larger than MAX_RECORD_BYTES */
function made(write: (to: ByteWriter) => void): Uint8Array {
  scratch.at = 0;
  write(scratch);
  return Uint8Array.from(scratch.written);
}

export function writeKey(to: ByteWriter, { brokerName, replicaId }: BrokerKey): void {
  to.text(brokerName);
  to.u16(replicaId);
}

export function readKey(from: ByteReader): BrokerKey {
  const brokerName = from.text(MAX_NAME_BYTES);
  return { brokerName, replicaId: from.u16() };
}

function oneOf<T>(values: readonly T[], index: number): T {
  const value = values[index];
  if (value === undefined) throw new MalformedBytes(`choice ${index}`);
  return value;
}

export function encodeBroker(record: BrokerRecord): Uint8Array {
  return made((to) => {
    writeKey(to, record);
    to.u53(record.version);
    to.text(record.incarnation);
    to.text(record.endpoint);
    to.text(record.admin);
    to.text(record.address.host);
    to.u16(record.address.port);
    to.text(record.machine);

    to.u8(record.perm);
    to.u8(ROLES.indexOf(record.role));
    to.u53(record.term);
    to.u16(record.featureLevel);

    const reserveFlag = record.belowReserve ? BELOW_RESERVE : 0;
    const laggingFlag = record.lagging ? LAGGING : 0;
    const ipFlag = record.ip === undefined ? 0 : HAS_IP;
    to.u8(reserveFlag | laggingFlag | ipFlag);
    to.u16(record.priority);
    if (record.ip !== undefined) to.text(record.ip);
  });
}

/** Decodes only the head, because most received records are already known. */
export function readBrokerHead(bytes: Uint8Array): { readonly broker: BrokerKey; readonly version: number } {
  const from = new ByteReader(bytes);
  return { broker: readKey(from), version: from.u53() };
}

export function decodeBroker(bytes: Uint8Array): BrokerRecord {
  const from = new ByteReader(bytes);
  const key = readKey(from);
  const version = from.u53();
  const incarnation = from.text(MAX_NAME_BYTES);
  const endpoint = from.text(MAX_ADDRESS_BYTES);
  const admin = from.text(MAX_ADDRESS_BYTES);
  const address = { host: from.text(MAX_NAME_BYTES), port: from.u16() };
  const machine = from.text(MAX_NAME_BYTES);

  const perm = from.u8();
  // A role that only later releases know is treated as 'none'.
  const role = ROLES[from.u8()] ?? 'none';
  const term = from.u53();
  const featureLevel = from.u16();

  const flags = from.u8();
  const belowReserve = (flags & BELOW_RESERVE) !== 0;
  const lagging = (flags & LAGGING) !== 0;
  const priority = from.u16();

  return {
    ...key,
    version,
    incarnation,
    endpoint,
    admin,
    address,
    machine,
    perm,
    role,
    term,
    featureLevel,
    belowReserve,
    lagging,
    priority,
    ...((flags & HAS_IP) === 0 ? {} : { ip: from.text(MAX_NAME_BYTES) }),
  };
}

export function encodeState(item: StateItem): Uint8Array {
  return made((to) => {
    writeKey(to, item.broker);
    to.u53(item.version);
    to.u8(STATES.indexOf(item.state));
    to.u8(item.reset ? 1 : 0);
    writeKey(to, item.by);
  });
}

export function decodeState(bytes: Uint8Array): StateItem {
  const from = new ByteReader(bytes);
  const broker = readKey(from);
  const version = from.u53();
  const state = oneOf(STATES, from.u8());
  const reset = from.u8() !== 0;
  return { broker, version, state, reset, by: readKey(from) };
}

export function encodeGroup(record: GroupRecord): Uint8Array {
  const writeReplicas = (to: ByteWriter, replicas: readonly GroupReplica[]): void => {
    to.u8(replicas.length);
    for (const { replicaId, host, port } of replicas) {
      to.u16(replicaId);
      to.text(host);
      to.u16(port);
    }
  };

  return made((to) => {
    to.text(record.brokerName);
    to.u53(record.term);
    to.u53(record.configVersion);
    to.u53(record.logIndex);
    to.u16(record.leader);
    writeReplicas(to, record.voters);
    writeReplicas(to, record.learners);

    // The byte of flags is left out if it is 0, so each field behind it needs a flag.
    const removedFlag = record.isRemoved === true ? GROUP_REMOVED : 0;
    const levelFlag = record.featureLevel === undefined ? 0 : HAS_LEVEL;
    const flags = removedFlag | levelFlag;
    if (flags !== 0) to.u8(flags);
    if (record.featureLevel !== undefined) to.u16(record.featureLevel);
  });
}

export function decodeGroup(bytes: Uint8Array): GroupRecord {
  const from = new ByteReader(bytes);
  const readReplicas = (): GroupReplica[] => {
    const count = from.u8();
    if (count > MAX_LISTED_REPLICAS) throw new MalformedBytes(`${count} replicas`);
    return Array.from({ length: count }, () => ({
      replicaId: from.u16(),
      host: from.text(MAX_NAME_BYTES),
      port: from.u16(),
    }));
  };

  const brokerName = from.text(MAX_NAME_BYTES);
  const term = from.u53();
  const configVersion = from.u53();
  const logIndex = from.u53();
  const leader = from.u16();
  const voters = readReplicas();
  const learners = readReplicas();
  const flags = from.left > 0 ? from.u8() : 0;

  return {
    brokerName,
    term,
    configVersion,
    logIndex,
    leader,
    voters,
    learners,
    ...((flags & GROUP_REMOVED) === 0 ? {} : { isRemoved: true }),
    ...((flags & HAS_LEVEL) === 0 ? {} : { featureLevel: from.u16() }),
  };
}

export function encodeTopic({ brokerName, logIndex, record }: AppliedTopic): Uint8Array {
  return made((to) => {
    to.text(brokerName);
    to.text(record.name);
    to.u53(logIndex);
    to.u53(record.incarnation);
    to.u53(record.version);
    to.u8(record.perm);
    to.u8(MESSAGE_TYPES.indexOf(record.messageType));
    to.u8(record.replication);

    const deletedFlag = record.deleted ? DELETED : 0;
    const prioritiesFlag = record.priorities === undefined ? 0 : HAS_PRIORITIES;
    to.u8(deletedFlag | prioritiesFlag);

    to.u16(record.placement.length);
    for (const { brokerName: place, queues, perm } of record.placement) {
      to.text(place);
      to.u16(queues);
      to.u8(perm ?? TOPIC_PERM);
    }
  });
}

/** Decodes only the head, because most received records are already known. */
export function readTopicHead(bytes: Uint8Array): {
  readonly brokerName: string;
  readonly name: string;
  readonly logIndex: number;
} {
  const from = new ByteReader(bytes);
  return { brokerName: from.text(MAX_NAME_BYTES), name: from.text(MAX_NAME_BYTES), logIndex: from.u53() };
}

export function decodeTopic(bytes: Uint8Array): AppliedTopic {
  const from = new ByteReader(bytes);
  const brokerName = from.text(MAX_NAME_BYTES);
  const name = from.text(MAX_NAME_BYTES);
  const logIndex = from.u53();
  const incarnation = from.u53();
  const version = from.u53();
  const perm = from.u8();
  const messageType = oneOf(MESSAGE_TYPES, from.u8());
  const replication = from.u8();
  const flags = from.u8();
  const deleted = (flags & DELETED) !== 0;

  const count = from.u16();
  if (count > MAX_PLACES) throw new MalformedBytes(`${count} groups in a placement`);
  const placement = Array.from({ length: count }, () => readPlace(from));
  const priorities = prioritiesField((flags & HAS_PRIORITIES) === 0 ? 0 : placement[0]?.queues);

  const record: TopicRecord = {
    name,
    incarnation,
    version,
    placement,
    perm,
    messageType,
    replication,
    deleted,
    ...priorities,
  };
  return { brokerName, logIndex, record };
}

function readPlace(from: ByteReader): TopicShare {
  const place = { brokerName: from.text(MAX_NAME_BYTES), queues: from.u16() };
  const perm = from.u8();
  return perm === TOPIC_PERM ? place : { ...place, perm };
}

/** Why gossip cannot carry this topic record; null if it can. */
export function untellable(record: TopicRecord): string | null {
  if (record.placement.length > MAX_PLACES) return `${record.placement.length} groups in a placement`;
  if (record.placement.some(({ queues }) => queues > MAX_QUEUES)) return 'queues of a group';

  const sizeBytes = record.placement.reduce(
    (sum, { brokerName }) => sum + Buffer.byteLength(brokerName) + 5,
    2 * MAX_NAME_BYTES + 64,
  );
  return sizeBytes > MAX_RECORD_BYTES ? `${sizeBytes} bytes` : null;
}
