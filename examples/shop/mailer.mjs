import { NonRetryableError } from 'ledgermq';
import { client, mails, onShutdown } from './common.mjs';

function mail({ data }) {
  if (!data.email.includes('@')) throw new NonRetryableError(`${data.email} is not an address`);
  console.log(`mailed the receipt for ${data.id} to ${data.email}`);
}

onShutdown(() => client.close());
await mails.work(mail, { onError: (error) => console.log(`failed: ${error.message}`) });
