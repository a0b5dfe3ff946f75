/** The file versions that this node lacks, in order, with totals that cost no work per version to read. */
import { addFiles, NO_FILES } from '../../protocol/schema/file-safety.js';
import type { FileAmount } from '../../protocol/schema/node-state.js';
import { createIndex, type ReadonlyIndex } from '../engine/tables/table.js';
import { compareNumbers } from '../engine/tables/table-keys.js';

export interface MissingVersion {
  /** `connected`: a connected member has a copy. `absent`: only other members have one. `none`: no member has one. */
  readonly source: 'connected' | 'absent' | 'none';
  readonly isNewest: boolean;
  /** The bytes that have not been fetched yet. */
  readonly bytes: number;
  /** When the node found that it lacks the version, in monotonic ms. */
  readonly foundAt: number;
}

export class MissingVersions {
  readonly #all = createIndex<number, MissingVersion>(compareNumbers);
  readonly #obtainable = createIndex<number, MissingVersion>(compareNumbers);
  /** The missing versions of which another member has a copy. */
  amount: FileAmount = NO_FILES;

  get all(): ReadonlyIndex<number, MissingVersion> {
    return this.#all;
  }

  /** The missing versions of which a connected member has a copy. */
  get obtainable(): ReadonlyIndex<number, MissingVersion> {
    return this.#obtainable;
  }

  put(number: number, version: MissingVersion): void {
    this.#count(this.#all.get(number), -1);
    this.#count(version, 1);
    this.#all.put(number, version);
    if (version.source === 'connected') this.#obtainable.put(number, version);
    else this.#obtainable.delete(number);
  }

  /** Returns false if the version was not missing. */
  delete(number: number): boolean {
    this.#count(this.#all.get(number), -1);
    this.#obtainable.delete(number);
    return this.#all.delete(number);
  }

  #count(version: MissingVersion | undefined, sign: 1 | -1): void {
    if (version === undefined || version.source === 'none') return;
    this.amount = addFiles(this.amount, { files: Number(version.isNewest), versions: 1, bytes: version.bytes }, sign);
  }
}
