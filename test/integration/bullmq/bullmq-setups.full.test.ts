/** Tests the recipes of bullmq-setups.md that need no other tool. test/packages has the others. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as library from 'bullmq';
import { expect } from 'chai';
import { parse } from 'yaml';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { projectRoot } from '../../mutations/project-files.js';
import { HOUR_MS, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

const PAGE = readFileSync(join(projectRoot(), 'protocol/client/docs/bullmq-setups.md'), 'utf8');
const readBlock = (language: string) => PAGE.split(`\`\`\`${language}\n`)[1]?.split('\n```')[0] ?? '';

describe('the BullMQ recipes', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let app: ScenarioApp;
  let http = '';

  before(async () => {
    [http = ''] = await findFreeAddresses(1);
    cluster = await TestCluster.make({ nodes: 1, flags: ['--http', http] });
    await cluster.start('n1');
    app = new ScenarioApp(
      { library, factory: createBullMQBackend({ nodes: cluster.addresses }), connection: {} },
      'mail',
    );
  });

  after(async () => {
    await app?.close();
    await cluster?.[Symbol.asyncDispose]();
  });

  it('scale on series that count the waiting, prioritized, due and active jobs, also in a pause', async () => {
    const { query } = parse(readBlock('yaml')).spec.triggers[0].metadata;
    const [, metric, queue, states = ''] = /\((\w+)\{(queue=".*?"), state=~"(.*?)"\}\)/.exec(query) ?? [];
    const isSelected = (line: string) =>
      line.startsWith(`${metric}{`) && line.includes(`${queue}`) && new RegExp(`state="(${states})"`).test(line);
    async function readBacklog(): Promise<number> {
      const lines = (await (await fetch(`http://${http}/metrics`)).text()).split('\n');
      return lines.filter(isSelected).reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
    }
    await app.add('due', { delay: 100 });
    await until('the job counts without a worker', async () => (await readBacklog()) === 1);
    await app.take();
    await Promise.all([app.add('a'), app.add('b', { priority: 7 }), app.add('later', { delay: HOUR_MS })]);
    await app.queue.pause();
    await until('three jobs count', async () => (await readBacklog()) === 3);
  });

  it('raise the default limits of a queue', async () => {
    const queue = (await cluster.client({ timeout_ms: 30_000 })).queue('{bull}mail');
    expect(await queue.settings()).to.include({ max_messages: 1_000_000, max_bytes: 2 ** 30 });
    const words = readBlock('sh').replaceAll("'", '').split(' ').slice(1);
    const flags = ['--connect', cluster.addresses.join(), '--timeout', '30s'];
    expect(await new ChildProgram(CLI_PROGRAM, ...flags, ...words).ended).to.equal(0);
    expect(await queue.settings()).to.include({ max_messages: 10_000_000, max_bytes: 10 * 2 ** 30 });
  });
});
