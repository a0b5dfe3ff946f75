/** Tests that a stopped TUI process does not block its nodes, because they write to files and never to the TUI. */
import { expect } from 'chai';
import { measureStoppedTui, median } from '../support/processes/stopped-tui.js';

/** Minimum ratio of the throughput while the TUI is stopped to the throughput while it runs. */
const THROUGHPUT_RATIO_MIN = 0.7;

describe('a TUI process stopped with SIGSTOP', function () {
  this.timeout(120_000);

  it('does not reduce the throughput of its cluster', async () => {
    // A ratio above 1 is possible, because the running TUI uses CPU. Other load on the machine can distort one
    // measurement but is unlikely to distort all three, whereas a TUI that blocks its cluster fails every time.
    let ratio = 0;
    for (let tries = 0; tries < 3 && ratio < THROUGHPUT_RATIO_MIN; tries++) {
      const { running, stopped } = await measureStoppedTui(5000);
      expect(median(running), 'too little traffic').to.be.above(500);
      ratio = median(stopped) / median(running);
    }
    expect(ratio).to.be.above(THROUGHPUT_RATIO_MIN);
  });
});
