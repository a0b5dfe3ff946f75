/** More seeds of the differential test of transactions that wait for keys. */
import { runRandomRounds } from '../transaction-run.js';

describe('a replica that is rebuilt while transactions and counters wait for keys', function () {
  this.timeout(600_000);

  it('matches a replica that only replays the log, for many seeds', () => {
    for (let seed = 4; seed < 60; seed++) runRandomRounds(seed, new Set());
  });
});
