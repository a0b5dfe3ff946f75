/** Files with shared and appended chunks, and which of their bytes must stay or go once some of them are deleted. */
import type { Cluster } from '../../../../protocol/client/types.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { Dice } from '../../seeds/seed-config.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
const FILE_COUNT = 8;
/** Enough further files to make each node merge its small packs into one that is mostly live. */
const NEIGHBOUR_COUNT = 32;
const MULTI_CHUNK_SHARE = 0.12;
const SEGMENT_BYTES_MAX = 3000;
/** Longer than all uploads and the export of a backup take. */
export const EXPIRE_MS = 15_000;

/** Bytes that repeat a marker which no other segment has. */
interface Segment {
  readonly marker: string;
  readonly data: Buffer;
}

export interface ModelFile {
  readonly path: string;
  readonly fate: 'kept' | 'purged' | 'expired';
  /** The newest version is last. */
  readonly versions: (readonly Segment[])[];
}

export const contentsOf = ({ versions }: ModelFile): Buffer => join(versions.at(-1) ?? []);

const join = (segments: readonly Segment[]) => Buffer.concat(segments.map(({ data }) => data));

export class ErasureModel {
  readonly files: ModelFile[] = [];
  readonly #dice: Dice;
  #segmentCount = 0;

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  /** The markers that only purged files have. */
  get erasedMarkers(): string[] {
    const markersOf = (isPurged: boolean) =>
      this.files
        .filter(({ fate }) => (fate === 'purged') === isPurged)
        .flatMap(({ versions }) => versions.flat().map(({ marker }) => marker));
    return [...new Set(markersOf(true))].filter((marker) => !markersOf(false).includes(marker));
  }

  withFate(fate: ModelFile['fate']): ModelFile[] {
    return this.files.filter((file) => file.fate === fate);
  }

  async createFiles(cluster: SimulatedCluster, { files }: Cluster): Promise<void> {
    const dice = this.#dice;
    const create = async (i: number) => {
      const fates = ['purged', 'kept', 'expired'] as const;
      const fate = fates[i] ?? dice.pick(fates);
      const twin = dice.happens(0.4) ? this.files[dice.below(Math.max(1, i))] : undefined;
      const first = twin?.versions[0] ?? this.#drawContents();
      const file = { path: `erasure/${i}`, fate, versions: [first] };
      const expiry = fate === 'expired' ? { expire_ms: EXPIRE_MS } : {};
      this.files.push(file);
      if (twin !== undefined && (twin.fate === 'purged') !== (fate === 'purged'))
        cluster.count('purged file shares chunks');
      await files.put(file.path, join(first), expiry);
      for (let changes = dice.below(4); changes > 0; changes--) {
        const segment = this.#drawSegment();
        const isAppend = dice.happens(0.7);
        file.versions.push([...(isAppend ? (file.versions.at(-1) ?? []) : []), segment]);
        await (isAppend ? files.append(file.path, segment.data) : files.put(file.path, segment.data, expiry));
        if (isAppend) cluster.count(`${fate} file appended`);
      }
    };
    await Promise.all(Array.from({ length: FILE_COUNT }, (_, i) => create(i)));
    await Promise.all(
      Array.from({ length: NEIGHBOUR_COUNT }, (_, i) => files.put(`neighbours/${i}`, this.#drawSegment().data)),
    );
  }

  #drawContents(): Segment[] {
    return [...(this.#dice.happens(MULTI_CHUNK_SHARE) ? [this.#drawSegment(CHUNK_BYTES)] : []), this.#drawSegment()];
  }

  #drawSegment(bytes = 40 + this.#dice.below(SEGMENT_BYTES_MAX)): Segment {
    const marker = `<segment ${this.#segmentCount++}>`;
    return { marker, data: Buffer.alloc(bytes, marker) };
  }
}
