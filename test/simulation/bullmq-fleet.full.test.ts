/** Runs further seeds of BullMQ's workers under faults. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import { runFleetUnderFaults } from './bullmq-fleet-faults.js';

describe('a fleet of BullMQ workers under further faults', () => {
  for (let seed = 2; seed <= 8; seed++) it(`leaves no job waiting (seed ${seed})`, () => runFleetUnderFaults(seed));
});
