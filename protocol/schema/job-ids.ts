/** The bitmap with which one `purged` or `redriven` event covers many jobs. Bit n represents the event's ID plus n. */
import type { JobEventKind } from './services/queues/queue-model.js';

export function hasIdBitmap(event: JobEventKind | undefined, value: Buffer | null): value is Buffer {
  return value !== null && (event === 'purged' || event === 'redriven');
}

/** `ids` must be ascending and not empty. The bitmap is relative to the first ID. */
export function encodeIdBitmap(ids: readonly number[]): Buffer {
  const firstId = ids[0] as number;
  const bitmap = Buffer.alloc((((ids.at(-1) as number) - firstId) >>> 3) + 1);
  for (const id of ids) {
    const bit = id - firstId;
    bitmap[bit >>> 3] = (bitmap[bit >>> 3] as number) | (1 << (bit & 7));
  }
  return bitmap;
}

export function bitmapHasId(firstId: number, bitmap: Buffer, id: number): boolean {
  const bit = id - firstId;
  return bit >= 0 && bit < 8 * bitmap.length && ((bitmap[bit >>> 3] as number) & (1 << (bit & 7))) !== 0;
}

export function* decodeIdBitmap(firstId: number, bitmap: Buffer): IterableIterator<number> {
  for (let id = firstId; id < firstId + 8 * bitmap.length; id++) if (bitmapHasId(firstId, bitmap, id)) yield id;
}
