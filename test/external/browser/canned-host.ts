import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { ActionName, ActionRequest, Actions } from '../../../src/dashboard/api/actions.ts';
import type { Failure } from '../../../src/dashboard/api/common.ts';
import type { PageName, Pages } from '../../../src/dashboard/api/pages.ts';
import { PAGE_CSS, PAGE_HTML } from '../../../src/dashboard/browser/document.ts';
import { bundlePage } from '../../../src/dashboard/http/bundle.ts';
import { ACTION_ANSWERS, ANSWERS } from './answers.ts';

const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'";

/** Serves the dashboard's pages with answers that tests choose. */
export interface CannedHost extends AsyncDisposable {
  /** With a path prefix, as behind a proxy. */
  readonly url: string;
  readonly answers: { -readonly [N in PageName]: Pages[N] };
  readonly actionAnswers: { -readonly [A in ActionName]: Actions[A]['answer'] };
  /** Refuses every page with this. */
  failure: Failure | null;
  /** Queries of the pages, and actions, in the order in which they came. */
  readonly queries: {
    readonly page: string;
    readonly query: Readonly<Record<string, string>>;
    readonly authorization: string | undefined;
  }[];
  readonly actions: ActionRequest[];
  /** Bodies of logins, and an empty one for each logout. */
  readonly logins: object[];
}

export async function startCannedHost(): Promise<CannedHost> {
  const files: Readonly<Record<string, readonly [string, string]>> = {
    '/cluster/': ['text/html', PAGE_HTML],
    '/cluster/page.css': ['text/css', PAGE_CSS],
    '/cluster/page.js': ['text/javascript', (await bundlePage()).code],
  };
  const server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url as string, 'http://host');
    const reply = (status: number, type: string, content: string): void => {
      response
        .writeHead(status, { 'content-type': `${type}; charset=utf-8`, 'content-security-policy': POLICY })
        .end(content);
    };
    const file = files[pathname];
    if (file !== undefined) return reply(200, ...file);
    const name = pathname.replace('/cluster/ui/api/', '');
    if (name === 'login' || name === 'logout') {
      host.logins.push(JSON.parse(await text(request)));
      return reply(200, 'application/json', '{}');
    }
    if (name === 'act') {
      const { requestId: _, ...act } = JSON.parse(await text(request)) as ActionRequest;
      host.actions.push(act);
      return reply(200, 'application/json', JSON.stringify(host.actionAnswers[act.act]));
    }
    host.queries.push({
      page: name,
      query: Object.fromEntries(searchParams),
      authorization: request.headers.authorization,
    });
    if (host.failure !== null) return reply(503, 'application/json', JSON.stringify(host.failure));
    const answer = host.answers[name as PageName];
    return answer === undefined
      ? reply(404, 'text/plain', 'no such file')
      : reply(200, 'application/json', JSON.stringify(answer));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const host: CannedHost = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/cluster/`,
    answers: { ...ANSWERS },
    actionAnswers: { ...ACTION_ANSWERS },
    failure: null,
    queries: [],
    actions: [],
    logins: [],
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
  return host;
}
