import { PassThrough, Writable } from 'node:stream';
import { expect, test } from 'vitest';
import { sendLines } from '../../../../src/cli/commands/send.ts';
import { type Context, Exit } from '../../../../src/cli/context.ts';
import type { SendResult } from '../../../../src/client/types.ts';

interface Sent {
  readonly body: string;
  readonly acknowledge: () => void;
  readonly refuse: (error: Error) => void;
}

/** `ledgermq send` on an open input, with a producer whose answers the test gives. */
class Typed {
  readonly input = new PassThrough();
  readonly sent: Sent[] = [];
  readonly notes: string[] = [];
  readonly #printed: string[] = [];
  #changed: () => void = () => {};
  readonly done: Promise<void>;

  constructor() {
    const sink = (lines: string[]): Writable =>
      new Writable({
        write: (chunk, _encoding, next) => {
          lines.push(String(chunk));
          this.#changed();
          next();
        },
      });
    const context: Context = {
      env: {},
      stdout: sink(this.#printed),
      stderr: sink(this.notes),
      stdin: this.input,
      exit: Exit.done,
    };
    const send = ({ body }: { readonly body: unknown }): Promise<SendResult> =>
      new Promise((resolve, refuse) => {
        const msgId = String(body);
        const acknowledge = (): void =>
          resolve({ msgId, queueId: 0, offset: this.sent.length } as unknown as SendResult);
        this.sent.push({ body: msgId, acknowledge, refuse });
        this.#changed();
      });
    this.done = sendLines(context, { json: true }, { send } as never, { topic: 'T' }, this.input);
    this.done.catch(() => {});
  }

  /** Resolves when so many lines were sent. */
  async sends(count: number): Promise<void> {
    while (this.sent.length < count) await this.#change();
  }

  /** Resolves when so many results were printed. @returns the bodies of their messages */
  async prints(count: number): Promise<string[]> {
    while (this.#printed.length < count) await this.#change();
    return this.#printed.map((line) => JSON.parse(line).msgId);
  }

  #change(): Promise<void> {
    return new Promise((resolve) => {
      this.#changed = resolve;
    });
  }
}

test('the result of a line is printed while the input stays open, in the order of the lines', async () => {
  const typed = new Typed();
  typed.input.write('one\n');
  await typed.sends(1);
  typed.sent[0]?.acknowledge();
  expect(await typed.prints(1)).toEqual(['one']);
  typed.input.write('two\nthree\n');
  await typed.sends(3);
  typed.sent[2]?.acknowledge();
  typed.sent[1]?.acknowledge();
  expect(await typed.prints(3)).toEqual(['one', 'two', 'three']);
  typed.input.end();
  await typed.done;
});

test('a failure is reported while the input stays open', async () => {
  const typed = new Typed();
  typed.input.write('one\ntwo\n');
  await typed.sends(2);
  typed.sent[0]?.refuse(new Error('there is no topic T'));
  typed.sent[1]?.acknowledge();
  await expect(typed.done).rejects.toThrow('there is no topic T');
  expect(await typed.prints(1)).toEqual(['two']);
  expect(typed.notes).toEqual(['1 of the first 2 lines was sent; not acknowledged: line 1\n']);
});

test('a long input waits while 2,048 results are missing', async () => {
  const typed = new Typed();
  typed.input.end('line\n'.repeat(3_000));
  await typed.sends(2_048);
  await new Promise(setImmediate);
  expect(typed.sent).toHaveLength(2_048);
  typed.sent[0]?.acknowledge();
  await typed.sends(2_049);
  for (let at = 1; at < 3_000; at++) {
    await typed.sends(at + 1);
    typed.sent[at]?.acknowledge();
  }
  await typed.done;
  expect(await typed.prints(3_000)).toHaveLength(3_000);
});

test('long lines wait while 32 MiB of them have no result', async () => {
  const typed = new Typed();
  for (let line = 0; line < 10; line++) typed.input.write(`${'x'.repeat(4 * 1024 * 1024)}\n`);
  await typed.sends(9);
  await new Promise(setImmediate);
  expect(typed.sent).toHaveLength(9);
});

test('a bad line ends the input, after the results of the lines that were sent', async () => {
  const typed = new Typed();
  typed.input.write('one\n');
  await typed.sends(1);
  typed.input.write(Buffer.from('two\nM\xfcller\n', 'latin1'));
  await new Promise(setImmediate);
  typed.sent[0]?.acknowledge();

  await expect(typed.done).rejects.toThrow('standard input: line 3 is not UTF-8');
  expect(await typed.prints(1)).toEqual(['one']);
  expect([typed.sent.length, typed.notes]).toEqual([1, ['the lines up to line 1 were sent, and no later one\n']]);
});

test.each([
  ['one\r\ntwo\n', ['one', 'two'], []],
  ['one\n\r\n\ntwo', ['one', '', '', 'two'], [/line 2 is empty/]],
])('%j is sent as it is, with one note for empty lines', async (text, bodies, notes) => {
  const typed = new Typed();
  typed.input.end(text);
  await typed.sends(bodies.length);
  for (const { acknowledge } of typed.sent) acknowledge();
  await typed.done;

  expect(typed.sent.map(({ body }) => body)).toEqual(bodies);
  expect(typed.notes).toEqual(notes.map((note) => expect.stringMatching(note)));
});
