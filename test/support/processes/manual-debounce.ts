/** Lets a test end a process's signal debounce periods with SIGURG: start the process with `--import <this file>`. */
import { DebounceClock } from './debounce-clock.js';

const clock = new DebounceClock();
process.on('SIGINT', () => console.log('received SIGINT'));
process.on('SIGURG', () => void clock.expire().then(() => console.log('debounce ended')));
