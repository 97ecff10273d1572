// Prints the state of each broker group of a site that has `standby.of`, for the definitions Job and `helm test`. The
// values cannot say which site serves. `ledgermq standby status` could, but it needs the archive's key, and an upgrade
// must not depend on the store.
//
// ADMIN_PORTS has the URLs of each group's replicas, as JSON. Why a replica does not answer or follow goes to standard
// error.
import { readFileSync } from 'node:fs';

const { ADMIN_PORTS, ADMIN_TOKEN_FILE } = process.env;
const headers = ADMIN_TOKEN_FILE ? { authorization: `Bearer ${readFileSync(ADMIN_TOKEN_FILE, 'utf8').trim()}` } : {};

/**
 * @returns the report of src/standby/report.ts. It is empty if the replica does not answer, or still runs without
 * `standbyOf`
 */
async function reportOf(url) {
  try {
    const answer = await fetch(`${url}/api/status`, { headers, signal: AbortSignal.timeout(10_000) });
    if (!answer.ok) throw new Error(await answer.text());
    const { standby = {} } = await answer.json();
    if (standby.problem) process.stderr.write(`${url}: ${standby.problem}\n`);
    return standby;
  } catch (error) {
    process.stderr.write(`${url}: ${(error.cause?.message || error.message).trim()}\n`);
    return {};
  }
}

function stateOf(reports) {
  // A replica that was down during a promotion still reports its former role, so the leader's word comes first.
  if (reports.some(({ member }) => member?.role === 'serving')) return 'serving';
  if (reports.some(({ member }) => member?.isSuperseded)) return 'superseded';
  if (reports.every(({ copy, problem }) => copy?.state === 'following' && !problem)) return 'following';
  // An empty replica has no history until it knows that the other site serves.
  return reports.some(({ copy }) => copy?.history) ? 'behind' : 'unknown';
}

for (const [group, urls] of Object.entries(JSON.parse(ADMIN_PORTS)))
  process.stdout.write(`group ${group}: ${stateOf(await Promise.all(urls.map(reportOf)))}\n`);
