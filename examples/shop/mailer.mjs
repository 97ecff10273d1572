import { NonRetryableError } from 'ledgermq';
import { client, onShutdown } from './common.mjs';

const mails = client.jobs('mails');
await mails.create();

function mail({ data }) {
  if (!data.email.includes('@')) throw new NonRetryableError(`${data.email} is not an address`);
  console.log(`mailed the receipt for ${data.id} to ${data.email}`);
}

onShutdown(() => client.close());
await mails.work(mail, { onError: (error) => console.log(`failed: ${error.message}`) });
