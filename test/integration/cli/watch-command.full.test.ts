/** Tests `concord watch` and `concord register` as processes, against a real node. */
import { expect } from 'chai';
import { startTestCluster } from '../../../tui/testing.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('concord watch', function () {
  this.timeout(90_000);

  it('streams the changes that other processes make until it is interrupted', async () => {
    await using nodes = await startTestCluster({ nodes: 1 });
    const programs: ChildProgram[] = [];
    const concord = (...args: string[]) => {
      const program = new ChildProgram(CLI_PROGRAM, '--connect', nodes.addresses.join(), '--timeout', '30s', ...args);
      programs.push(program);
      return program;
    };
    try {
      expect(await concord('increment', 'app/count', '-5').ended).to.equal(0);
      const watcher = concord('watch', 'app/', '--prefix');
      await watcher.waitForOutput('app/count');
      const service = concord('register', 'app/web-1', '{port: 80}');
      await watcher.waitForOutput('app/web-1');
      service.process.kill('SIGINT');
      await watcher.waitForOutput('deleted');
      watcher.process.kill('SIGINT');
      expect([await service.ended, await watcher.ended]).to.deep.equal([130, 130]);
      expect(watcher.stderr).to.equal('watching the keys that start with app/\n');
      const events = watcher.lines.map((line) => JSON.parse(line));
      expect(events.map(({ key, kind, value, initial }) => [key, kind, value, initial])).to.deep.equal([
        ['app/count', 'set', -5, true],
        ['app/web-1', 'set', { port: 80 }, false],
        ['app/web-1', 'deleted', null, false],
      ]);
    } finally {
      for (const program of programs) program.process.kill('SIGKILL');
    }
  });
});
