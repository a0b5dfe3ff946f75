/** A stub supervisor that does nothing but lock the data directory, which is its last argument. */
import { acquireSupervisorLock } from '../../../tui/supervisor/supervisor-lock.js';

console.log(await acquireSupervisorLock(process.argv.at(-1) ?? '', '/socket'));
setInterval(() => {}, 1000);
