/**
 * Returns the script of the dashboard's page. In a checkout it is bundled at the first request. In the package,
 * build.ts replaces this module by one with the finished script, since rolldown is not installed there.
 */
export async function pageScript(): Promise<string> {
  const { bundlePage } = await import('./bundle.ts');
  return (await bundlePage()).code;
}
