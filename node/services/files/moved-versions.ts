/** Finds the earlier versions that the moves of a file have left at its former paths. Derived from the files' rows. */
import { createIndex, type SortedIndex, type Table } from '../../engine/tables/table.js';
import { pairKey } from '../../engine/tables/table-keys.js';
import type { FileVersionsRow } from './rows.js';

export interface MovedVersion {
  readonly path: string;
  readonly number: number;
}

export class MovedVersions {
  readonly #paths: SortedIndex<readonly [fileId: number, number: number], string> = createIndex(pairKey.compare);

  constructor(files: Table<string, FileVersionsRow>) {
    files.observe((path, previous, file) => {
      for (const { fileId, number, isLeftBehind } of previous?.versions ?? [])
        if (isLeftBehind) this.#paths.delete([fileId, number]);
      for (const { fileId, number, isLeftBehind } of file?.versions ?? [])
        if (isLeftBehind) this.#paths.put([fileId, number], path);
    });
  }

  /** Returns the oldest version first. */
  ofFile(fileId: number): MovedVersion[] {
    return Array.from(this.#paths.scan([fileId, 0], [fileId + 1, 0]), ([[, number], path]) => ({ path, number }));
  }

  /** Covers the files that have not moved away from the row's path: the current one, and replaced or removed ones. */
  ofRow({ versions }: FileVersionsRow): MovedVersion[] {
    const fileIds = new Set(versions.filter(({ isLeftBehind }) => !isLeftBehind).map(({ fileId }) => fileId));
    return [...fileIds].flatMap((fileId) => this.ofFile(fileId));
  }
}
