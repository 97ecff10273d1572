export const PAGE_BYTES = 16 * 1024;

/** Pages that runs have used. The first `lentPages` of them belong to files of the present runs. */
const pages: Uint8Array[] = [];
let lentPages = 0;
let runs = 0;

/**
 * The files that `run` writes get pages that later runs use again, so they must not be read after it. A seed writes
 * about 20 MB, and V8 frees them only in a full collection, dozens of seeds later. Until then each page would be fresh
 * memory from the kernel.
 */
export async function withPooledPages<T>(run: () => Promise<T>): Promise<T> {
  runs++;
  try {
    return await run();
  } finally {
    if (--runs === 0) lentPages = 0;
  }
}

/** @returns a page of a simulated file that has `bytes` at `at`, and zeros around them */
export function newPage(bytes: Uint8Array, at: number): Uint8Array {
  let page = runs === 0 ? undefined : pages[lentPages++]?.fill(0);
  if (page === undefined) {
    page = new Uint8Array(PAGE_BYTES);
    if (runs > 0) pages.push(page);
  }
  page.set(bytes, at);
  return page;
}
