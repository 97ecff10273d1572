import type { Runtime } from 'node:inspector';
import { Session } from 'node:inspector/promises';

/** The inspector names objects by ids. This global variable passes them in and out. */
const SLOT = 'inspectedByTest';
const globals = globalThis as Record<string, unknown>;

/**
 * Counts the elements of all arrays, maps and sets that `root` reaches through fields, also private ones. Unlike the
 * size of the heap, the result is deterministic and names what grows. It misses what only a closure holds, and the
 * contents of typed arrays.
 * @param isOutside objects that are not entered
 * @returns the counts by `Class.field`
 */
export async function reachableRows(
  root: object,
  isOutside: (object: object) => boolean,
): Promise<Record<string, number>> {
  const session = new Session();
  session.connect();
  const rows: Record<string, number> = {};
  const found = new Map<object, string>([[root, 'root']]);
  const add = (value: unknown, place: string): void => {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return;
    if (!found.has(value) && !isOutside(value)) found.set(value, place);
  };
  try {
    for (const [object, place] of found) {
      const name = object.constructor?.name ?? 'Object';
      if (Array.isArray(object) || object instanceof Map || object instanceof Set) {
        for (const element of object) {
          rows[place] = (rows[place] ?? 0) + 1;
          for (const value of object instanceof Map ? element : [element]) add(value, place);
        }
      } else if (name === 'Object') for (const value of Object.values(object)) add(value, place);
      else
        for (const [field, value] of [...Object.entries(object), ...(await privateFields(session, object))])
          add(value, `${name}.${field}`);
    }
  } finally {
    delete globals[SLOT];
    session.disconnect();
  }
  return rows;
}

/** Only those whose values are objects. */
async function privateFields(session: Session, object: object): Promise<[string, unknown][]> {
  globals[SLOT] = object;
  const objectId = (await session.post('Runtime.evaluate', { expression: SLOT })).result.objectId as string;
  const properties = await session.post('Runtime.getProperties', { objectId, ownProperties: true });
  const { privateProperties = [] } = properties as { privateProperties?: Runtime.PropertyDescriptor[] };
  const fields = privateProperties.filter(({ value }) => value?.type === 'object' && value.objectId !== undefined);
  await session.post('Runtime.callFunctionOn', {
    objectId,
    functionDeclaration: `(...values) => { globalThis.${SLOT} = values; }`,
    arguments: fields.map(({ value }) => ({ objectId: value?.objectId as string })),
  });
  return fields.map(({ name }, at) => [name, (globals[SLOT] as unknown[])[at]]);
}
