/** Oldest major version of Node for the client. */
const OLDEST_NODE = 22;
/** The same for brokers. The command line checks it before it imports anything: src/cli/main.ts. */
export const OLDEST_BROKER_NODE = 24;

/** @returns an error message when the version of Node is too old, else null */
export function refusalOf(version: string, oldest: number): string | null {
  if (Number.parseInt(version, 10) >= oldest) return null;
  return `ledgermq needs Node ${oldest} or newer; this is Node ${version}`;
}

// Each entry point of the package imports this file first. So an older Node reports its version and not the first
// missing feature.
const refusal = refusalOf(process.versions.node, OLDEST_NODE);
if (refusal !== null) {
  const error = new Error(refusal);
  // The stack would only show the import, which is not the cause.
  error.stack = refusal;
  throw error;
}
