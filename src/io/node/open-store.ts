import { bucketOf, type ObjectStore, type StoreAddress } from '../object-store.ts';
import { DirectoryStore } from './directory-store.ts';
import type { Environment } from './s3/endpoints.ts';
import type { Retries } from './s3/s3-store.ts';

/** Touches nothing before the first call of the store. @param address one for which addressProblem() is null */
export async function openStore(address: StoreAddress, env: Environment, retries?: Retries): Promise<ObjectStore> {
  if (bucketOf(address.url) === null) return new DirectoryStore(address.url);

  // Only a bucket needs the time and the memory that AWS's SDK takes.
  const { S3Store } = await import('./s3/s3-store.ts');
  return new S3Store(address, env, retries);
}
