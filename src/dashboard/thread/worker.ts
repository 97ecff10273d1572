/** The dashboard runs in this thread, so that neither its work nor its memory affects the broker. */
import { workerData } from 'node:worker_threads';
import { ownBrokers } from '../../gateway/requests/own-brokers.ts';
import { ThreadSide } from '../../gateway/requests/thread-side.ts';
import { PAGE_FILES } from '../http/page-files.ts';
import { PageService } from '../http/service.ts';
import { OpenGate } from '../logins/open-gate.ts';
import { Sessions } from '../logins/sessions.ts';
import type { LoginNotice, PageHead, ThreadData } from './messages.ts';

const { clientId, originKey, isLocalOnly, cookie, ...cluster } = workerData as ThreadData;
const broker = new ThreadSide<PageHead, LoginNotice>();
const brokers = { ...ownBrokers(cluster), clientId };

function createGate(): OpenGate | Sessions {
  if (cookie === undefined) return new OpenGate(brokers, { user: null, isReadOnly: true });

  return new Sessions({ brokers, cookie, originKey, isLocalOnly }, brokers.io, (outcome, user, address) =>
    broker.notify({ outcome, user, address }),
  );
}

const service = new PageService(PAGE_FILES, createGate());

broker.serve((request) => service.answer(request));
