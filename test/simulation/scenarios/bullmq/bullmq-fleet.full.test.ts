/** Runs BullMQ's workers under faults. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import { runFleetUnderFaults } from './bullmq-fleet-faults.js';

describe('a fleet of BullMQ workers under faults', () => {
  for (let seed = 1; seed <= 8; seed++) it(`leaves no job waiting (seed ${seed})`, () => runFleetUnderFaults(seed));
});
