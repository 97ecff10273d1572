import type { JobPage, JobQuery, ListedJob } from '../admin/job-list-types.ts';

/** The result of list(). `await` gives one page, and `for await` the jobs of that page and of all later ones. */
export interface JobListing extends Promise<JobPage>, AsyncIterable<ListedJob> {}

export function listingOf(query: JobQuery, readPage: (query: JobQuery) => Promise<JobPage>): JobListing {
  const first = readPage(query);
  const asked = { ...query };

  async function* allJobs(): AsyncGenerator<ListedJob> {
    for (let page = await first; ; page = await readPage({ ...asked, cursor: page.next })) {
      // A loop cannot see `failed`, and would take a part of the list for all of it.
      if (page.failed[0] !== undefined) throw page.failed[0].error;
      yield* page.jobs;
      if (page.next === null) return;
    }
  }
  return Object.assign(first, { [Symbol.asyncIterator]: allJobs });
}
