/**
 * A program that becomes the user with the given UID. It then prints the socket path for a data directory with a long
 * name, and the data directory of the given configuration file.
 */
import { readConfiguredDirectory, resolveDataDirectory } from '../../../tui/supervisor/locate.js';
import { chooseSocketPath } from '../../../tui/supervisor/socket-path.js';

const [uid, configFile = ''] = process.argv.slice(2);
// This call loads the modules that are imported lazily.
await readConfiguredDirectory(configFile);
// The modules are loaded by now, so the user needs access to neither Node.js nor the checkout.
process.setuid?.(Number(uid));
console.log(chooseSocketPath(`/${'x'.repeat(100)}`), await resolveDataDirectory(configFile, null));
