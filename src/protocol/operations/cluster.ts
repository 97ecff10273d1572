import { GROUP_MARKS } from '../group-mark.ts';
import { bool, list, map, oneOf, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';
import { raftStatusBody } from './replicas.ts';
import { brokerRoute } from './routes.ts';

const clusterStatusResponse = map({
  clusterId: name,
  /** What this replica knows of all broker groups. */
  brokers: list(brokerRoute),
  /** Status of the replica that responds. */
  self: raftStatusBody,
});
export type ClusterStatus = Value<typeof clusterStatusResponse>;
export const clusterStatus = operation(40, {
  needs: 'login',
  answeredBy: 'any',
  request: empty,
  response: clusterStatusResponse,
});

/** Marks a broker group as open, drained or removed. New topics get queues on an open broker group only. */
export const groupMark = operation(46, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({
    mark: oneOf(...GROUP_MARKS),
    /** The operator accepts the loss of messages. This is logged and counted. */
    forced: bool,
  }),
  response: empty,
});

/**
 * Takes a lost broker group out of the routes of one replica, while all members of that group are dead and until one
 * returns. A lost group cannot mark itself as removed.
 */
export const routeDrop = operation(55, {
  needs: { cluster: 'Update' },
  answeredBy: 'any',
  request: map({ brokerName: name }),
  response: empty,
});

/**
 * Stores that a lost broker group takes no part in the cluster if it starts again. This broker group then leaves the
 * lost one out of its routes, and tells it so.
 */
export const groupGiveUp = operation(106, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  request: map({ brokerName: name, isUndo: bool }),
  response: empty,
});
