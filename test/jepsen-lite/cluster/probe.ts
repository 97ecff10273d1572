import { get as getPlain } from 'node:http';
import { get as getByTls } from 'node:https';
import { createInterface } from 'node:readline';
import type { Answer, Question } from './prober.ts';

/**
 * Sends HTTP requests to brokers from inside the hosts' network, which the harness cannot reach. One request and one
 * answer per line.
 */
function ask({ id, url, timeoutMs, token }: Question): Promise<Answer> {
  return new Promise((resolve) => {
    const nobody = (): void => resolve({ id, status: 0, text: '', date: '' });
    const get = url.startsWith('https:') ? getByTls : getPlain;
    // Like Kubernetes' probes, it does not check certificates.
    const options = {
      agent: false,
      rejectUnauthorized: false,
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
    };
    const request = get(url, options, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => {
        text += chunk;
      });
      response.on('end', () =>
        resolve({ id, status: response.statusCode ?? 0, text, date: response.headers.date ?? '' }),
      );
    });
    const timer = setTimeout(() => request.destroy(), timeoutMs);
    request.on('error', nobody);
    request.on('close', () => {
      clearTimeout(timer);
      nobody();
    });
  });
}

for await (const line of createInterface({ input: process.stdin })) {
  void ask(JSON.parse(line) as Question).then((answer) => process.stdout.write(`${JSON.stringify(answer)}\n`));
}
process.exit(0);
