/** A terminal that stands still holds nobody up: its nodes write to their files, never to it. */
import { expect } from 'chai';
import { measureStoppedTui, median } from './stopped-terminal.js';

/** Throughput while the terminal is stopped, by that while it runs. */
const RATIO_MIN = 0.7;

describe('a TUI process stopped with SIGSTOP', function () {
  this.timeout(120_000);

  it('does not reduce the throughput of its cluster @long', async () => {
    // Faster is well possible: the terminal itself takes its share of the processors while it runs. What else the machine does may
    // fall into one part of a measurement, hardly of all three; a terminal that holds its cluster up does so each time.
    let ratio = 0;
    for (let tries = 0; tries < 3 && ratio < RATIO_MIN; tries++) {
      const { running, stopped } = await measureStoppedTui(5000);
      expect(median(running), 'too little traffic').to.be.above(500);
      ratio = median(stopped) / median(running);
    }
    expect(ratio).to.be.above(RATIO_MIN);
  });
});
