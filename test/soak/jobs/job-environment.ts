/** The environment for the simulator's job clients on a real cluster: real time, and no injected client faults. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../protocol/errors.js';
import type { JobJournalLine } from '../../simulation/checkers/job-journal.js';
import type { Dice } from '../../simulation/seeds/seed-config.js';
import type { JobClientEnvironment } from '../../simulation/workloads/job-client.js';
import { now } from '../journal.js';

const BODY_BYTES_MAX = 300;

export function createJobEnvironment(random: Dice, write: (line: JobJournalLine) => void): JobClientEnvironment {
  return {
    dice: random,
    shouldPoison: () => false,
    killClient: () => {},
    body_bytes: BODY_BYTES_MAX,
    now,
    write,
    sleep: (ms) => sleep(ms),
    call: async (_, run, onEnd) => {
      try {
        await run();
        onEnd('ok', '');
        return 'ok';
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        onEnd(error.definite ? 'refused' : 'unknown', error.code);
        return error.code;
      }
    },
  };
}
