/** A program that prints its user's socket path for a data directory with a long name, and the default directory. */
import { resolveConfigFile, resolveDataDirectory } from '../../../tui/supervisor/locate.js';
import { chooseSocketPath } from '../../../tui/supervisor/socket-path.js';

console.log(chooseSocketPath(`/${'x'.repeat(100)}`), await resolveDataDirectory(resolveConfigFile(null), null));
