/** Delivers a process's first SIGINT twice, as Ctrl-C does under npm: start the process with `--import <this file>`. */
process.once('SIGINT', () => process.kill(process.pid, 'SIGINT'));
