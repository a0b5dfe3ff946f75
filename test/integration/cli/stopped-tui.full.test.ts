/** Tests that a stopped TUI process does not block its nodes, because they write to files and never to the TUI. */
import { runWithStoppedTui } from '../../support/processes/stopped-tui.js';
import { until } from '../../support/until.js';

/** Number of commands that must succeed while the TUI is stopped. A few bytes of output for each would fill a pipe. */
const COMMAND_COUNT = 20_000;
const TIMEOUT_MS = 180_000;

describe('a TUI process stopped with SIGSTOP', function () {
  this.timeout(2 * TIMEOUT_MS);

  it('does not block its cluster, and renders again after SIGCONT', async () => {
    await runWithStoppedTui(async (load, isStopped) => {
      const target = load.completed + (isStopped ? COMMAND_COUNT : 1);
      await until(
        `${target} commands have succeeded`,
        () => load.completed >= target,
        () => `(${load.completed} have)`,
        TIMEOUT_MS,
      );
    });
  });
});
