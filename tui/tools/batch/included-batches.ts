/** Reads a drill or batch from a file, or by the name of one that the package includes. */
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import { INCLUDED_DRILLS, INCLUDED_SCENES } from '../../commands/definitions/batches.js';
import { resolveConfigFile } from '../../supervisor/locate.js';
import type { Batch } from './batch.js';
import { type BatchReadOptions, readBatch } from './read.js';

/** A file takes precedence over an included one of the same name. @throws ConcordError BAD_CONFIG, USAGE */
type BatchReader = (nameOrFile: string, options?: BatchReadOptions) => Batch;

export const readDrill = createReader('drill', 'drills', INCLUDED_DRILLS);
export const readBatchOrScene = createReader('scene', 'batches', INCLUDED_SCENES);

function createReader(noun: string, folder: string, included: object): BatchReader {
  return (nameOrFile, options = { set: new Map() }) => {
    const isFile = existsSync(nameOrFile) && !statSync(nameOrFile).isDirectory();
    if (isFile || /[./]/.test(nameOrFile)) return readBatch(nameOrFile, options);
    if (Object.hasOwn(included, nameOrFile))
      return readBatch(join(dirname(resolveConfigFile(null)), folder, `${nameOrFile}.yaml`), options);
    const names = Object.keys(included).join(', ');
    throw new ConcordError(
      'USAGE',
      `cannot read ${nameOrFile}: it is neither a file nor an included ${noun} (${names})`,
    );
  };
}
