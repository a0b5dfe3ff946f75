/** The paths of the built executables. */
import { fileURLToPath } from 'node:url';

export const CLI_PROGRAM = fileURLToPath(new URL('../../../tui/main.js', import.meta.url));
export const NODE_PROGRAM = fileURLToPath(new URL('../../../node/main.js', import.meta.url));
