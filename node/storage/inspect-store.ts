/** Checks in another process whether the state store in a folder can be read to its end, because reading a damaged one may kill the process. */
import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { Done } from '../world/world.js';

const PROBE = fileURLToPath(new URL('./store-probe.js', import.meta.url));

/**
 * `done` gets false when a row is damaged, or when the process that reads it dies. The state store must not be open.
 * `space`: reads only the rows of that space. Default: all rows.
 */
export function inspectStore(folder: string, done: Done<boolean>, space?: number): void {
  const only = space === undefined ? [] : [String(space)];
  const probe = spawn(process.execPath, [PROBE, folder, ...only], { stdio: 'ignore' });
  let told = false;
  const tell: Done<boolean> = (error, sound) => {
    if (!told) done(error, sound);
    told = true;
  };
  probe.once('error', (error) => tell(error, false));
  probe.once('exit', (code) => tell(null, code === 0));
}
