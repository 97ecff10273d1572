import { createServer } from 'node:http';
import { client, onShutdown } from './common.mjs';

await client.admin().createTopic('orders');
const producer = client.producer();
const mails = client.jobs('mails');
await mails.create();

async function takeOrder({ id, email, total }) {
  if (!id || !email || !/^\d{1,9}$/.test(total)) return [400, 'an order needs id, email and a whole total'];
  await producer.send({ topic: 'orders', body: { id, total: Number(total) }, dedupKey: id });
  await mails.add({ id, email }, { dedupKey: id });
  return [202, `accepted ${id}`];
}

const server = createServer((request, response) => {
  const answer = ([status, text]) => response.writeHead(status, { 'content-type': 'text/plain' }).end(`${text}\n`);
  const order = Object.fromEntries(new URLSearchParams(request.url.split('?')[1]));
  takeOrder(order).then(answer, (error) => answer([503, error.message]));
});
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => console.log(`listening on port ${server.address().port}`));
onShutdown(() => server.close(() => client.close()));
