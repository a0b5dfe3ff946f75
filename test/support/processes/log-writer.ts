/** A program that opens a node's log and writes to it. Arguments: the data directory and a `LogWriterMode`. */
import { fstatSync } from 'node:fs';
import { openNodeLog } from '../../../node/process/monitoring/log.js';

const [directory = '', mode = ''] = process.argv.slice(2);

function logOneLine(variables: NodeJS.ProcessEnv): void {
  Object.assign(process.env, variables);
  const log = openNodeLog(directory, 'n1');
  log.event('starting', {});
  log.flush();
}

const MODES = {
  /** Standard output is the systemd journal. */
  journal() {
    const { dev, ino } = fstatSync(1, { bigint: true });
    logOneLine({ JOURNAL_STREAM: `${dev}:${ino}` });
  },
  /** The parent process is a systemd service. */
  inherited: () => logOneLine({ JOURNAL_STREAM: '8:1', SYSTEMD_EXEC_PID: `${process.ppid}` }),
  /** Logs more to standard output than a pipe can buffer, and then exits. */
  flood() {
    const log = openNodeLog(directory, 'n1', { log_file: 'stdout' });
    setInterval(() => {
      for (let i = 0; i < 100; i++) log.event('fault', { padding: 'x'.repeat(1000) });
    }, 10);
    setTimeout(() => {
      log.flush();
      process.exit(0);
    }, 900);
  },
};
export type LogWriterMode = keyof typeof MODES;

MODES[mode as LogWriterMode]();
