import { bool, list, map, optional, type Schema, text, textUpTo, u16, u32, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** Message of a login. */
const loginText = textUpTo(2_048);

/** Maximum length of `knownBrokers`. */
export const MAX_KNOWN_BROKERS = 64;
/** Maximum number of DNS names of a relayed client's certificate. */
const MAX_RELAYED_NAMES = 100;

/** Optional, so that a client can read the hello of any release, and say that it is too old. */
const timeFields = {
  /** The present log time of the broker group, by which clients judge the expiry of messages. */
  logTimeMs: optional(u53),
  /** The replica does not lead: `logTimeMs` is the time with which it would begin. */
  isTimeEstimated: optional(bool),
};
/** The time of a broker group. Only the broker of `ledgermq/testing` also pushes it, after `advance()`. */
export const brokerTime = map(timeFields);
export type BrokerTime = Value<typeof brokerTime>;

/** First request of a client on every connection. */
export const hello = operation(2, {
  needs: 'nothing',
  answeredBy: 'any',
  request: map({
    minVersion: u16,
    maxVersion: u16,
    clientId: name,
    namespace: name,
    zone: name,
    /** Name and version of the client library. */
    agent: name,
    /** The version, if `agent` has none. Only the commands of 0.8.0 send it. */
    agentVersion: optional(name),
    /** Unused: it would carry a password. */
    credentials: optional(map({ user: name, secret: text })),
    /** Begins a login; see `authenticate`. */
    auth: optional(
      map({
        mechanism: name,
        data: loginText,
        /**
         * The client is a broker that logs in for a client of its own, which has this address (access/origin-proof.ts).
         * With `scope`, it serves all hosts of that scope, and has no permissions while the address has another one.
         */
        origin: optional(map({ address: name, proof: name, scope: optional(name) })),
      }),
    ),
    /**
     * The address of a replica, from the routes. After the login, the broker passes the connection on to that replica.
     */
    relay: optional(name),
  }),
  response: map({
    version: u16,
    clusterId: name,
    brokerName: name,
    replicaId: u16,
    maxFrameBytes: u32,
    maxBatchBytes: u32,
    /** Send window: maximum sum of raw bytes of unanswered send requests on this connection. */
    sendWindowBytes: u53,
    /** Highest codec number (record-batch.ts) that batches sent here may have. Missing: 0, uncompressed bodies only. */
    maxCodec: optional(u16),
    /** Clients create a missing topic when they first send to it. */
    autoCreateTopics: optional(bool),
    /**
     * Always true: the broker serves no feature level below that of the release before it. Missing before 0.8.0. A
     * client refuses a broker without it.
     */
    enforcesLevel: optional(bool),
    /**
     * The broker's part of the login. Missing although the client sent `auth`: the broker is of a release without
     * users.
     */
    auth: optional(map({ data: loginText })),
    /** The broker relays connections. */
    relays: optional(bool),
    /**
     * The answer to `relay`: the client must greet the named replica after this login. Missing: this broker is that
     * replica.
     */
    isRelayed: optional(bool),
    /**
     * Checksums of the incarnations of some brokers of the cluster. Lists from two clusters have none in common,
     * whatever their names.
     */
    knownBrokers: optional(list(u32, MAX_KNOWN_BROKERS)),
    /**
     * Only with `standbyOf`. true: the broker has stopped for the other site, or would not know if that was promoted.
     */
    mayBeReplaced: optional(bool),
    ...timeFields,
  }),
});

/**
 * Completes a login by SCRAM-SHA-256 (access/scram.ts), whose first two messages are in the request and the response of
 * `hello`. A login by certificate (EXTERNAL) ends with the hello.
 */
export const authenticate = operation(6, {
  needs: 'nothing',
  answeredBy: 'any',
  request: map({ data: loginText }),
  response: map({
    data: loginText,
    /** Only for a login with `origin`: the scope of its address, see scopeOf(). */
    scope: optional(name),
  }),
});

const relayedClient = map({
  address: name,
  /** Names for which the client's certificate is valid. */
  dnsNames: list(name, MAX_RELAYED_NAMES),
  /** See relayProof(). */
  proof: name,
});
export type RelayedClient = Value<typeof relayedClient>;

/**
 * A broker that relays a connection sends this twice before the client's hello: without `client` to get a nonce, then
 * with the proof for that nonce.
 */
export const relay = operation(7, {
  needs: 'nothing',
  answeredBy: 'any',
  request: map({ client: optional(relayedClient) }),
  response: map({ nonce: name }),
});

/** A body without fields. */
export type Empty = Readonly<Record<string, never>>;
export const empty: Schema<Empty> = map({});

export const ping = operation(3, { needs: 'nothing', answeredBy: 'any', request: empty, response: brokerTime });

/**
 * Pushed before the broker closes the connection. With error 0, the broker is stopping: it still answers pending
 * requests, and the client continues with another broker. With any other error, it closes the connection now.
 */
export const goAway = map({
  /** A number of ERRORS; 0 = an orderly stop. */
  error: u16,
  detail: text,
});
export type GoAwayPush = Value<typeof goAway>;
