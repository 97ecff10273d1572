import type { Context } from '../context.ts';
import { note } from '../output/output.ts';

const CR = 0x0d;
const IS_EMPTY = "is empty: each empty line is sent as an empty message. To leave them out, pipe through grep '.'";
const HAS_CR = "has a CR and is one message: only LF and CR LF end a line. To split it, pipe through tr '\\r' '\\n'";

/** Passes lines on unchanged. Notes the first empty one and the first with a CR, which are rarely meant as messages. */
export async function* withLineNotes(context: Context, lines: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let number = 0;
  let hasSeenEmpty = false;
  let hasSeenCr = false;
  for await (const line of lines) {
    number++;
    if (!hasSeenEmpty && line.length === 0) {
      hasSeenEmpty = true;
      note(context, `line ${number} ${IS_EMPTY}`);
    }
    if (!hasSeenCr && line.includes(CR)) {
      hasSeenCr = true;
      note(context, `line ${number} ${HAS_CR}`);
    }
    yield line;
  }
}
