/** Tests where `run --step` pauses, and that each included scene can be found. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { INCLUDED_SCENES } from '../../../../../tui/commands/definitions/batches.js';
import { flattenSteps } from '../../../../../tui/tools/batch/batch.js';
import { readBatchOrScene } from '../../../../../tui/tools/batch/included-batches.js';
import { projectRoot } from '../../../../mutations/project-files.js';
import { runBatchText } from '../../../../support/tui/batch-harness.js';

/** Returns the pauses of a batch, each with the number of commands that had started when it ended. */
async function listPauses(batch: object): Promise<string[]> {
  const pauses: string[] = [];
  let [started, open] = [0, 0];
  const { totals } = await runBatchText(JSON.stringify({ version: 1, ...batch }), {
    onSessionRequest: () => started++,
    pause: async (label) => {
      expect(++open, 'open pauses').to.equal(1);
      await setImmediate();
      open--;
      pauses.push(`${started} ${label}`);
    },
  });
  expect(totals.held).to.equal(totals.steps);
  return pauses;
}

describe('a batch that runs step by step', () => {
  it('pauses before each step if none has a name, but only once for a repeated step and never for `finally`', async () => {
    const steps = [{ run: 'enqueue 1', repeat: 3 }, { sleep: '1s' }, 'size'];
    expect(await listPauses({ steps, finally: ['size'] })).to.deep.equal(['0 enqueue 1', '3 sleep 1000ms', '3 size']);
  });

  it('pauses only before named steps, and once for a named `do`', async () => {
    const steps = ['size', { name: 'adds', run: 'enqueue 1' }, 'size', { name: 'checks', do: ['size', 'size'] }];
    expect(await listPauses({ steps })).to.deep.equal(['1 adds', '3 checks']);
  });

  it('pauses for one client at a time, and not at a barrier', async () => {
    const clients = [{ name: 'c', count: 2, steps: [{ barrier: 'b' }, 'size'] }];
    expect(await listPauses({ clients })).to.have.members(['0 c-1: size', '1 c-2: size']);
  });

  it('runs only the `finally` steps after an interrupt during a pause', async () => {
    let interrupt = () => {};
    const { lines } = await runBatchText('version: 1\nsteps: [enqueue 1, enqueue 2]\nfinally: [size]', {
      exposeInterrupts: (once) => (interrupt = once),
      pause: async () => interrupt(),
    });
    expect(lines.map((line) => line.split(' ')[1])).to.deep.equal(['size']);
  });
});

describe('the included scenes', () => {
  it('are the rows of their page in the manual', () => {
    const page = readFileSync(join(projectRoot(), 'tui/docs/scenes.md'), 'utf8');
    const rows = [...page.matchAll(/^\| \[`([\w-]+)`\]/gm)].map(([, name]) => name);
    expect(rows).to.deep.equal(Object.keys(INCLUDED_SCENES));
  });

  for (const name of Object.keys(INCLUDED_SCENES))
    it(`include ${name}, on a temporary cluster and with step names that fit a narrow screen`, () => {
      const { target, clients } = readBatchOrScene(name);
      const titles = clients.flatMap(({ steps }) => flattenSteps(steps)).flatMap(({ title }) => title ?? []);
      expect(target.kind).to.equal('temp');
      expect(titles.length).to.be.above(2);
      expect(titles.filter(({ length }) => length > 70)).to.deep.equal([]);
    });

  it('are listed if a name is neither a file nor a scene', () => {
    expect(() => readBatchOrScene('dedlock')).to.throw(/neither a file nor an included scene \(.*deadlock/);
  });
});
