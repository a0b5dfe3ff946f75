/** Reads a drill from a file, or by the name of a drill that the package includes. */
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import { INCLUDED_DRILLS } from '../../commands/definitions/batches.js';
import { resolveConfigFile } from '../../supervisor/locate.js';
import type { Batch } from '../batch/batch.js';
import { type BatchReadOptions, readBatch } from '../batch/read.js';

/** A file takes precedence over an included drill of the same name. @throws ConcordError BAD_CONFIG, USAGE */
export function readDrill(nameOrFile: string, options: BatchReadOptions = { set: new Map() }): Batch {
  const isFile = existsSync(nameOrFile) && !statSync(nameOrFile).isDirectory();
  if (isFile || /[./]/.test(nameOrFile)) return readBatch(nameOrFile, options);
  if (Object.hasOwn(INCLUDED_DRILLS, nameOrFile))
    return readBatch(join(dirname(resolveConfigFile(null)), 'drills', `${nameOrFile}.yaml`), options);
  const names = Object.keys(INCLUDED_DRILLS).join(', ');
  throw new ConcordError('USAGE', `cannot read ${nameOrFile}: it is neither a file nor an included drill (${names})`);
}
