/**
 * Reads and writes the unsigned big-endian integers in the headers of entry batches and log records. Every command has
 * dozens of them, and each of Buffer's own methods makes up to six further calls to validate its arguments.
 */

/** `width` is in bytes, up to 6. @throws RangeError if the integer is not within `bytes` */
export function readUint(bytes: Uint8Array, offset: number, width: number): number {
  let value = 0;
  for (let i = offset; i < offset + width; i++) value = value * 256 + (bytes[i] as number);
  if (value >= 0) return value;
  throw new RangeError(`cannot read ${width} bytes at offset ${offset} of ${bytes.length} bytes`);
}

/** Returns the offset after the integer. @throws RangeError if `value` or its bytes do not fit */
export function writeUint(bytes: Uint8Array, value: number, offset: number, width: number): number {
  let rest = value;
  for (let i = offset + width - 1; i >= offset; i--) {
    bytes[i] = rest;
    rest = Math.floor(rest / 256);
  }
  if (rest === 0 && offset >= 0 && offset + width <= bytes.length) return offset + width;
  throw new RangeError(`cannot write ${value} as ${width} bytes at offset ${offset} of ${bytes.length} bytes`);
}
