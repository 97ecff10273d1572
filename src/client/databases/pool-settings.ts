import { postgresText } from './literals.ts';

type Query = (text: string) => Promise<unknown>;
type Values = ReadonlyMap<string, string>;

interface Result {
  readonly command: string;
  readonly rows?: readonly Readonly<Record<string, string>>[];
}

/**
 * The settings that decide which table a name means, and who may write it, with words of the statements that change
 * them. They are set in this order, because a session's user resets its role.
 */
const CHANGED_BY = {
  session_authorization: /authorization/i,
  role: /role|authorization/i,
  search_path: /search_path|schema|\ball\b/i,
};

/**
 * Remembers the role and the search path with which a connection came from its pool, when the work is about to change
 * them.
 */
export class PoolSettings {
  readonly #query: Query;
  readonly #values = new Map<string, string>();

  constructor(query: Query) {
    this.#query = query;
  }

  /** Call it before the statements run. It takes no snapshot. */
  async rememberBefore(statements: readonly string[]): Promise<void> {
    const names = Object.entries(CHANGED_BY).flatMap(([name, words]) =>
      statements.some((each) => words.test(each)) ? name : [],
    );
    for (const [name, value] of await this.#show(names.filter((each) => !this.#values.has(each))))
      this.#values.set(name, value);
  }

  /** Runs a statement with the pool's settings, and then restores those of the work. */
  async run(statement: string): Promise<unknown> {
    const ofWork = await this.#show([...this.#values.keys()]);
    const isChanged = [...ofWork].some(([name, value]) => value !== this.#values.get(name));
    return this.#query(
      isChanged ? [...setLocally(this.#values), statement, ...setLocally(ofWork)].join('; ') : statement,
    );
  }

  /**
   * Like run(). The insert also returns all the settings, so that a later run() has them whatever the work does.
   * @param insert ends with a RETURNING clause
   */
  async runAndRemember(insert: string): Promise<void> {
    const names = Object.keys(CHANGED_BY);
    const returned = names.map((name) => `current_setting('${name}') AS "${name}"`);
    // pg returns a list for several statements.
    const results = [await this.run([insert, ...returned].join(', '))].flat() as readonly Result[];

    const row = results.find(({ command }) => command === 'INSERT')?.rows?.[0];
    for (const name of names) if (row?.[name] !== undefined) this.#values.set(name, row[name]);
  }

  /** A client of the application's own may return no rows. The statement then runs with the settings of the work. */
  async #show(names: readonly string[]): Promise<Values> {
    const values = new Map<string, string>();
    for (const name of names) {
      const { rows } = (await this.#query(`SHOW ${name}`)) as Result;
      const [value] = Object.values(rows?.[0] ?? {});
      if (value !== undefined) values.set(name, value);
    }
    return values;
  }
}

function setLocally(values: Values): string[] {
  return Object.keys(CHANGED_BY).flatMap((name) => {
    const value = values.get(name);
    return value === undefined ? [] : `SELECT set_config('${name}', ${postgresText(value)}, true)`;
  });
}
