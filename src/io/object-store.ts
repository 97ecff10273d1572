/** An object store or an object in it cannot be used. The message names the object, the cause and the remedy. */
export class StoreError extends Error {
  override name = 'StoreError';
}

/** The store works, but one object is missing, damaged, or cannot be decrypted. */
export class UnreadableObject extends StoreError {}

/** For catch(): a failure of the store must not pass for damage. */
export function unlessUnreadable(error: unknown): null {
  if (error instanceof UnreadableObject) return null;
  throw error;
}

/** Largest object that is read: a snapshot of the largest state, with its headers. */
export const MAX_OBJECT_BYTES = 2 ** 31 + 2 ** 24;

/**
 * Named objects that are written and read as a whole. Names are paths with `/`, relative to `url`. Each call rejects
 * with a StoreError, and has a deadline. A write that failed may still take effect, also much later.
 */
export interface ObjectStore {
  /** For messages. Has no slash at its end. */
  readonly url: string;
  /**
   * Stores the object durably, in place of any other with this name. Readers never see a part of it. The caller gives
   * `bytes` away.
   */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /**
   * Like put(), unless an object has this name. Of several concurrent calls, at most one succeeds.
   * @returns false if the name was taken, possibly by an earlier attempt of this call
   */
  create(name: string, bytes: Uint8Array): Promise<boolean>;
  /** @returns null if there is no such object */
  get(name: string): Promise<Uint8Array | null>;
  /**
   * Sorted names of the objects and folders directly in `folder`; '' is the top. A missing folder is empty.
   * @param after only names that sort after this text
   */
  list(folder: string, after?: string): Promise<string[]>;
  /** Does nothing if the object is missing. */
  delete(name: string): Promise<void>;
  /** Calls that are under way may reject. */
  close(): void;
}

/** Where a store is. */
export interface StoreAddress {
  /** `s3://BUCKET/PREFIX`, or the path of a directory. */
  readonly url: string;
  /** Origin of an S3-compatible server, perhaps with BUCKET_IN_HOST; '': that of the environment, else AWS. */
  readonly endpoint: string;
  /** '': that of the environment, else us-east-1. */
  readonly region: string;
  /** One of CREDENTIAL_SOURCES. Only for S3. */
  readonly credentials: string;
}

export const CREDENTIAL_SOURCES = 'env, file:PATH, web-identity, container or instance';

/** In an endpoint, for a server that wants the bucket in its host name and not in the path. */
export const BUCKET_IN_HOST = '{bucket}';

const S3_URL = /^s3:\/\/([a-z0-9][a-z0-9._-]{1,62})(?:\/(.*))?$/i;

/** @returns null unless the URL names a bucket. The prefix is '' or ends with a slash */
export function bucketOf(url: string): { readonly bucket: string; readonly prefix: string } | null {
  const [, bucket, path = ''] = S3_URL.exec(url) ?? [];
  const folders = path.split('/').filter((folder) => folder !== '');
  if (bucket === undefined || folders.includes('.') || folders.includes('..')) return null;
  return { bucket, prefix: folders.map((folder) => `${folder}/`).join('') };
}

/**
 * @param names what the user calls the fields: settings or flags
 * @returns what is wrong with the address; null if nothing is
 */
export function addressProblem(
  address: StoreAddress,
  names: Readonly<Record<keyof StoreAddress, string>>,
): string | null {
  const { url, endpoint, region, credentials } = address;
  if (!/^[a-z][a-z0-9+]+:\//i.test(url))
    return url === '' ? `${names.url} is empty: give s3://BUCKET/PREFIX or a directory` : null;
  if (bucketOf(url) === null)
    return `${names.url} must be s3://BUCKET/PREFIX or the path of a directory. The address of an S3-compatible server goes into ${names.endpoint}`;
  const problem = endpoint === '' ? null : endpointProblem(endpoint, names.endpoint);
  if (problem !== null) return problem;
  if (!/^[\w-]{0,64}$/.test(region))
    return `${names.region} is ${JSON.stringify(region)}: give a name of letters, digits, - and _, such as eu-central-1`;
  return /^(env|file:.+|web-identity|container|instance)$/.test(credentials)
    ? null
    : `${names.credentials} must say where the credentials for ${url} come from: ${CREDENTIAL_SOURCES}`;
}

/** @param name what the user calls it @returns null if nothing is wrong */
export function endpointProblem(endpoint: string, name: string): string | null {
  const plain = endpoint.replace(BUCKET_IN_HOST, 'bucket');
  if (/^https?:\/\/[^/@?#{}\s]+\/?$/i.test(plain) && URL.canParse(plain)) return null;
  return `${name} must be like https://HOST, http://HOST:PORT or https://${BUCKET_IN_HOST}.HOST, without a login or a path`;
}
