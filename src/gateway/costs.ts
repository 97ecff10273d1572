/** Estimates of the processor time that frames take, for TurnBudget. */
import type { BadRequest, Request } from '../protocol/frame.ts';
import { Op } from '../protocol/operations.ts';

const US_PER_REQUEST = 5;
/** A header lists names and numbers, and each is decoded, checked and looked up. A join with 1,000 short topic names takes 1 ms. */
const US_PER_HEADER_BYTE = 0.25;
/** The headers of sends and pulls are flat lists, whose names are only looked up. */
const US_PER_FLAT_HEADER_BYTE = 0.1;
/** Batches are verified and copied once. */
const US_PER_RAW_BYTE = 0.0003;
const US_PER_SENT_FRAME = 5;
/** Additional cost of a hello or of the end of a login. */
export const US_PER_LOGIN_FRAME = 100;

/** Cost of decoding and handling a request, without that of an immediate answer. @param request null if the frame is malformed */
export function requestUs(request: Request | BadRequest | null, frameBytes: number): number {
  if (request === null || 'error' in request) return US_PER_REQUEST + US_PER_HEADER_BYTE * frameBytes;
  const { op, raw } = request;
  if (op === Op.send || op === Op.pull)
    return US_PER_REQUEST + US_PER_FLAT_HEADER_BYTE * (frameBytes - raw.length) + US_PER_RAW_BYTE * raw.length;
  return US_PER_REQUEST + US_PER_HEADER_BYTE * frameBytes;
}

/** Cost of filling and sending a frame. */
export const sentFrameUs = (frameBytes: number): number => US_PER_SENT_FRAME + US_PER_RAW_BYTE * frameBytes;
