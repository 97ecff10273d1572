import type { JobPage, JobQuery, ListedJob } from '../admin/job-list-types.ts';

/** The jobs of the page that `query` names, and of all later ones. */
export async function* jobsOfAllPages(
  query: JobQuery,
  readPage: (query: JobQuery) => Promise<JobPage>,
): AsyncGenerator<ListedJob> {
  const asked = { ...query };
  for (let page = await readPage(query); ; page = await readPage({ ...asked, cursor: page.next })) {
    // A loop cannot see `failed`, and would take a part of the list for all of it.
    if (page.failed[0] !== undefined) throw page.failed[0].error;
    yield* page.jobs;
    if (page.next === null) return;
  }
}
