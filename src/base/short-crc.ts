/** Eight tables of 256 values. Table k has the CRC of each byte that is followed by k zero bytes. */
const TABLE = /* @__PURE__ */ makeTable();

function makeTable(): Int32Array {
  const table = new Int32Array(8 * 256);
  for (let i = 0; i < 256; i++) {
    let c = i;
    for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ 0xedb88320 : c >>> 1;
    table[i] = c;
  }
  for (let i = 256; i < table.length; i++) {
    const shorter = table[i - 256] as number;
    table[i] = (shorter >>> 8) ^ (table[shorter & 0xff] as number);
  }
  return table;
}

/**
 * CRC-32 of bytes[from…to), equal to crc32() of base/crc.ts. For a few dozen bytes (a key, a ConsumeQueue unit) it is
 * faster than the native one, which needs a native call and a view. For more bytes it is far slower.
 * @param seed the CRC of the preceding bytes
 */
export function shortCrc32(bytes: Uint8Array, from: number, to: number, seed = 0): number {
  let c = ~seed;
  let i = from;
  // The eight lookups of a step do not wait for each other, unlike those of eight single bytes.
  for (; i + 8 <= to; i += 8) {
    c =
      (TABLE[0x700 + ((c ^ (bytes[i] as number)) & 0xff)] as number) ^
      (TABLE[0x600 + (((c >> 8) ^ (bytes[i + 1] as number)) & 0xff)] as number) ^
      (TABLE[0x500 + (((c >> 16) ^ (bytes[i + 2] as number)) & 0xff)] as number) ^
      (TABLE[0x400 + (((c >> 24) ^ (bytes[i + 3] as number)) & 0xff)] as number) ^
      (TABLE[0x300 + (bytes[i + 4] as number)] as number) ^
      (TABLE[0x200 + (bytes[i + 5] as number)] as number) ^
      (TABLE[0x100 + (bytes[i + 6] as number)] as number) ^
      (TABLE[bytes[i + 7] as number] as number);
  }
  for (; i < to; i++) c = (c >>> 8) ^ (TABLE[(c ^ (bytes[i] as number)) & 0xff] as number);
  return ~c >>> 0;
}
