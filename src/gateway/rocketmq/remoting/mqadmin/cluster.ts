import { Op } from '../../../../protocol/operations.ts';
import type { BrokerAddresses } from '../addresses.ts';
import type { Answer } from '../connection.ts';
import type { Handlers, RemotingPart, RemotingRequest } from '../request.ts';
import { json, MQADMIN_TIMEOUT_MS } from './common.ts';

/** `clusterList`. Every command with the option `-c` also begins with the list of broker groups. */
export class ClusterCommands implements RemotingPart {
  readonly handlers: Handlers = {
    getBrokerClusterInfo: (request) => this.#list(request),
    getBrokerRuntimeInfo: runtimeInfo,
  };
  readonly #addresses: BrokerAddresses;

  constructor(addresses: BrokerAddresses) {
    this.#addresses = addresses;
  }

  async #list(request: RemotingRequest): Promise<Answer> {
    const brokers = this.#addresses.brokerDatas(
      await request.cluster.core.router.findBrokerNames(MQADMIN_TIMEOUT_MS),
      request,
    );
    const names = brokers.map(({ brokerName }) => brokerName);
    return json({
      brokerAddrTable: Object.fromEntries(brokers.map((broker) => [broker.brokerName, broker])),
      clusterAddrTable: Object.fromEntries(brokers.map(({ cluster }) => [cluster, names])),
    });
  }
}

/** Has no rates and no use of the disk: they are in the metrics. */
async function runtimeInfo({ cluster, brokerName }: RemotingRequest): Promise<Answer> {
  await cluster.core.askLeader(brokerName, Op.ping, {}, MQADMIN_TIMEOUT_MS);
  return json({ table: { brokerVersionDesc: 'LedgerMQ', brokerActive: 'true' } });
}
