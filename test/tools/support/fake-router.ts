import type { Link } from '../../../src/client/connections/link.ts';
import type { KnownTopic, Router } from '../../../src/client/connections/router.ts';
import type { ProducerOptions } from '../../../src/client/options.ts';
import { Producer } from '../../../src/client/producing/producer.ts';
import { ProducerPool } from '../../../src/client/producing/producer-pool.ts';
import { configuredQueues } from '../../../src/client/producing/selector.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { ManualClock } from './manual-clock.ts';
import { SeededRandom } from './scripted-broker.ts';

/** The part of a Router that a producer uses. */
type Routes = Pick<
  Router,
  | 'topic'
  | 'findToSend'
  | 'refreshTimes'
  | 'isGone'
  | 'leader'
  | 'term'
  | 'suspect'
  | 'onBrokerChange'
  | 'onTopicChange'
  | 'noLeader'
  | 'finalDenial'
>;

/** The part of a Link that a test provides for the leader of a broker group. */
export type FakeLink = Pick<Link, 'ready' | 'bufferedBytes'> & { readonly hello: { readonly sendWindowBytes: number } };

export interface FakeRoutesOptions {
  /** Number of queues of topic `t` on each broker group. */
  readonly queues?: number;
  /** A topic whose route is never found. */
  readonly unrouted?: string;
  readonly suspect?: () => void;
  /** Whether the leaders report that the topic is gone. */
  readonly isGone?: () => Promise<boolean>;
}

/** A producer with a fixed route for topic `t` to these broker groups, whose leaders the test provides. */
export function producerTo(
  clock: ManualClock,
  leaders: ReadonlyMap<string, FakeLink>,
  { queues = 1, unrouted, suspect = () => {}, isGone = () => Promise.resolve(false) }: FakeRoutesOptions = {},
  options: ProducerOptions = {},
): Producer {
  const placement = [...leaders.keys()].map((brokerName) => ({ brokerName, queues }));
  const route = { topic: 't', topicId: 1, version: 1, perm: 6, messageType: 'normal', placement } as const;
  const known: KnownTopic = { route, queues: configuredQueues(route), isReplaced: false };
  const router: Routes = {
    topic: (name) => (name === unrouted ? undefined : known),
    findToSend: (name) => (name === unrouted ? new Promise(() => undefined) : Promise.resolve(known)),
    refreshTimes: () => Promise.resolve(),
    leader: (brokerName) => leaders.get(brokerName) as unknown as Link,
    isGone,
    term: () => 1,
    suspect,
    noLeader: (brokerName) => new LedgerError('NO_ROUTE', brokerName),
    onBrokerChange: () => () => true,
    onTopicChange: () => () => true,
    finalDenial: null,
  };
  return new Producer(
    new ProducerPool({ clock, random: new SeededRandom(), net: null as never }, router as Router),
    null as never,
    options,
  );
}
