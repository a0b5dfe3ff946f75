/** The paths of the built executables. */
import { fileURLToPath } from 'node:url';

export { NODE_PROGRAM } from '../../../tui/supervisor/attach.js';

export const CLI_PROGRAM = fileURLToPath(new URL('../../../tui/main.js', import.meta.url));
