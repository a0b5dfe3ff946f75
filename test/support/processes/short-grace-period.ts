/** Shortens the time for which a node keeps unreferenced file chunks. Import it with `--import URL?keep_ms=N`. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { FILE_SETTINGS } from '../../../node/files/settings.js';

Object.assign(FILE_SETTINGS, { keep_ms: Number(new URL(import.meta.url).searchParams.get('keep_ms')) });

// The bundle has its own copy of the settings, so the node must run from its modules.
const { existsSync } = fs;
Object.assign(fs, { existsSync: (path: string) => !String(path).endsWith('program.bundle.js') && existsSync(path) });
syncBuiltinESMExports();
