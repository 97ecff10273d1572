import { ownersOf, type Strategy } from './types.ts';

/**
 * RocketMQ's default: contiguous ranges. The first `queues mod members` members have one queue more, and these are the
 * same members for every topic. A member that joins or leaves moves about half of all queues. `sticky` avoids both.
 */
export const averagely: Strategy = (members) => (_topic, queues, budget) => {
  const least = Math.floor(queues.length / members.length);
  const larger = queues.length % members.length;
  const inLarger = larger * (least + 1);
  return ownersOf(queues.length, budget, (at) =>
    at < inLarger ? Math.floor(at / (least + 1)) : larger + Math.floor((at - inLarger) / least),
  );
};

/**
 * Round robin: the queues go to the members one by one. So neighbouring queues, such as those of one broker group, go
 * to different members.
 */
export const averagelyByCircle: Strategy = (members) => (_topic, queues, budget) =>
  ownersOf(queues.length, budget, (at) => at % members.length);
