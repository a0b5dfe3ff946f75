/** Replays the runs of each fixture that `replay.test.ts` leaves out. */
import { describeReplay } from './suite.js';

describeReplay('the rest of the golden replay', ({ runs, quickRunCount }) => runs.slice(quickRunCount));
