/** Where clients work on a real cluster: the time of the machine, and calls that end as they end. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../protocol/errors.js';
import type { Dice } from '../simulation/swarm.js';
import type { JobClientEnvironment } from '../simulation/work-client.js';
import type { JobJournalLine } from '../simulation/work-record.js';
import { now } from './journal.js';

/** Bytes of a body at most. */
const BODY_BYTES = 300;

export function worldOf(dice: Dice, write: (line: JobJournalLine) => void): JobClientEnvironment {
  return {
    dice,
    shouldPoison: () => false,
    killClient: () => {},
    body_bytes: BODY_BYTES,
    now,
    write,
    sleep: (ms) => sleep(ms),
    call: async (_, run, ended) => {
      try {
        await run();
        ended('ok', '');
        return 'ok';
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        ended(error.definite ? 'refused' : 'unknown', error.code);
        return error.code;
      }
    },
  };
}
