import { asLedgerError, type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { RefusedLogin } from '../logins.ts';

/**
 * Requests of RocketMQ's remoting protocol. The names label the metrics. A request is served if a part of the service
 * has a handler.
 */
export const RequestCode = {
  sendMessage: 10,
  pullMessage: 11,
  queryMessage: 12,
  queryConsumerOffset: 14,
  updateConsumerOffset: 15,
  updateAndCreateTopic: 17,
  updateAndCreateTopicList: 18,
  getAllTopicConfig: 21,
  getBrokerRuntimeInfo: 28,
  searchOffsetByTimestamp: 29,
  getMaxOffset: 30,
  getMinOffset: 31,
  viewMessageById: 33,
  heartbeat: 34,
  unregisterClient: 35,
  consumerSendMsgBack: 36,
  endTransaction: 37,
  getConsumerListByGroup: 38,
  /** From the server to a client. */
  checkTransactionState: 39,
  /** From the server to a client. */
  notifyConsumerIdsChanged: 40,
  lockBatchMq: 41,
  unlockBatchMq: 42,
  checkClientConfig: 46,
  putKvConfig: 100,
  getKvConfig: 101,
  deleteKvConfig: 102,
  getRouteInfoByTopic: 105,
  getBrokerClusterInfo: 106,
  updateAndCreateSubscriptionGroup: 200,
  getAllSubscriptionGroupConfig: 201,
  getTopicStatsInfo: 202,
  getConsumerConnectionList: 203,
  getAllTopicListFromNameServer: 206,
  deleteSubscriptionGroup: 207,
  getConsumeStats: 208,
  deleteTopicInBroker: 215,
  deleteTopicInNameServer: 216,
  invokeBrokerToResetOffset: 222,
  updateAndCreateSubscriptionGroupList: 225,
  queryTopicConsumeByWho: 300,
  getSystemTopicListFromNameServer: 304,
  getSystemTopicListFromBroker: 305,
  sendMessageV2: 310,
  sendBatchMessage: 320,
  getTopicConfig: 351,
  litePullMessage: 361,
} as const;
export type RequestName = keyof typeof RequestCode;

export const ResponseCode = {
  SUCCESS: 0,
  SYSTEM_ERROR: 1,
  SYSTEM_BUSY: 2,
  REQUEST_CODE_NOT_SUPPORTED: 3,
  MESSAGE_ILLEGAL: 13,
  SERVICE_NOT_AVAILABLE: 14,
  NO_PERMISSION: 16,
  TOPIC_NOT_EXIST: 17,
  PULL_NOT_FOUND: 19,
  PULL_RETRY_IMMEDIATELY: 20,
  PULL_OFFSET_MOVED: 21,
  QUERY_NOT_FOUND: 22,
  SUBSCRIPTION_PARSE_FAILED: 23,
  SUBSCRIPTION_NOT_EXIST: 24,
  SUBSCRIPTION_NOT_LATEST: 25,
  SUBSCRIPTION_GROUP_NOT_EXIST: 26,
  INVALID_PARAMETER: 29,
  CONSUMER_NOT_ONLINE: 206,
  /** The client connects again, and repeats the request. */
  GO_AWAY: 1500,
} as const;
export type ResponseCode = (typeof ResponseCode)[keyof typeof ResponseCode];

/** A refusal for which the protocol has a code of its own. */
export class RemotingError extends Error {
  readonly code: ResponseCode;

  constructor(code: ResponseCode, message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * The code for each error of the cluster; SYSTEM_ERROR for the others. Producers try another queue after the codes 1,
 * 2, 14, 16 and 17, so an error that may pass must have one of these.
 */
const CODES: Readonly<Partial<Record<ErrorCode, ResponseCode>>> = {
  BAD_REQUEST: ResponseCode.INVALID_PARAMETER,
  BAD_NAME: ResponseCode.INVALID_PARAMETER,
  BAD_DELAY: ResponseCode.MESSAGE_ILLEGAL,
  CORRUPT_BATCH: ResponseCode.MESSAGE_ILLEGAL,
  MESSAGE_TOO_LARGE: ResponseCode.MESSAGE_ILLEGAL,
  BAD_FILTER: ResponseCode.SUBSCRIPTION_PARSE_FAILED,
  TOPIC_NOT_FOUND: ResponseCode.TOPIC_NOT_EXIST,
  GROUP_NOT_FOUND: ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
  NO_PERMISSION: ResponseCode.NO_PERMISSION,
  AUTHENTICATION_FAILED: ResponseCode.NO_PERMISSION,
  BUSY: ResponseCode.SYSTEM_BUSY,
  TOO_MANY: ResponseCode.SYSTEM_BUSY,
  QUOTA_EXCEEDED: ResponseCode.SYSTEM_BUSY,
  NOT_LEADER: ResponseCode.SERVICE_NOT_AVAILABLE,
  NOT_READY: ResponseCode.SERVICE_NOT_AVAILABLE,
  NO_ROUTE: ResponseCode.SERVICE_NOT_AVAILABLE,
  CONNECTION_LOST: ResponseCode.SERVICE_NOT_AVAILABLE,
  RETRIES_EXHAUSTED: ResponseCode.SERVICE_NOT_AVAILABLE,
  DISK_FULL: ResponseCode.SERVICE_NOT_AVAILABLE,
  QUEUES_CLOSED: ResponseCode.SERVICE_NOT_AVAILABLE,
  CLOSED: ResponseCode.SERVICE_NOT_AVAILABLE,
  FEATURE_LEVEL: ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
};

/** Whether an error is an answer for the client. All others are bugs. */
export function isRefusal(error: unknown): boolean {
  return error instanceof RemotingError || error instanceof LedgerError || error instanceof RefusedLogin;
}

/** The answer for an error, with the text that a native client would get. */
export function refusalOf(error: unknown): { readonly code: ResponseCode; readonly remark: string } {
  if (!isRefusal(error))
    return { code: ResponseCode.SYSTEM_ERROR, remark: 'the broker failed; its log has the reason' };
  if (error instanceof RemotingError) return { code: error.code, remark: error.message };
  if (error instanceof RefusedLogin)
    return {
      code: error.kind === 'denied' ? ResponseCode.NO_PERMISSION : ResponseCode.SYSTEM_BUSY,
      remark: error.message,
    };
  const { code, message } = asLedgerError(error);
  return { code: CODES[code] ?? ResponseCode.SYSTEM_ERROR, remark: message };
}

/** @returns null if the work fails with this code */
export async function unless<T>(code: ErrorCode, work: Promise<T>): Promise<T | null> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof LedgerError && error.code === code) return null;
    throw error;
  }
}
