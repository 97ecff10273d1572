/**
 * Returns `node:http`. An import would read all its exports, and the one for `WebSocket` loads Node's whole fetch
 * client. That takes 40 ms and 13 MB in each process and thread.
 */
export function httpModule(): typeof import('node:http') {
  return process.getBuiltinModule('node:http');
}
