/** Tests the parts of a batch's apps that need no process: their declaration, environment, steps and output. */
import { once } from 'node:events';
import { resolve } from 'node:path';
import { PassThrough } from 'node:stream';
import { expect } from 'chai';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { DEFAULT_OPTIONS, type GlobalOptions } from '../../../../../tui/config/global-options.js';
import { splitAppCommand } from '../../../../../tui/tools/batch/app-commands.js';
import { createAppEnvironment } from '../../../../../tui/tools/batch/app-environment.js';
import { AppOutput } from '../../../../../tui/tools/batch/app-output.js';
import type { BatchApp } from '../../../../../tui/tools/batch/batch.js';
import { BATCH_LIMITS } from '../../../../../tui/tools/batch/limits.js';
import { parseBatch } from '../../../../../tui/tools/batch/read.js';

function appsOf(apps: string, rest = 'steps: [size]'): readonly BatchApp[] {
  return parseBatch(`version: 1\napps: ${apps}\n${rest}\n`, 'shop/b.yaml', { set: new Map() }).apps;
}

describe('the apps of a batch file', () => {
  it('have numbered copies, the variables of the file, and numbers as they are written', () => {
    const apps = `\n  w:\n    run: node w.mjs \${n} $HOME\n    count: \${n}\n    env: { V: 3.10, Z: 0150, B: true }`;
    const fields = { app: 'w', command: 'node w.mjs 2 $HOME', exits: false, directory: resolve('shop') };
    const env = { V: '3.10', Z: '0150', B: 'true' };
    expect(appsOf(apps, 'vars: { n: 2 }\nsteps: [size]')).to.deep.equal([
      { name: 'w-1', ...fields, env },
      { name: 'w-2', ...fields, env },
    ]);
  });

  for (const [apps, message, rest] of [
    ['{ n2: { run: x } }', 'n2 stands for a node'],
    ['{ leader: { run: x } }', 'leader stands for a node'],
    ['{ main: { run: x } }', 'main is also that of a client'],
    ['{ w: { run: x, count: 2 } }', 'w-2 is also that of a client', 'clients: [{ name: w-2, steps: [size] }]'],
    ['{ w: { run: x, count: 2 }, w-1: { run: x } }', 'w-1 is also that of another app'],
    [`{ ${'w'.repeat(31)}: { run: x, count: 1 } }`, 'is longer than 32 characters'],
    ['{ "a b": { run: x } }', 'expected an app name'],
    ['{ w: node w.mjs }', 'expected an app, such as'],
    ['{ w: { count: 2 } }', 'run'],
    ['{ w: { run: x, exit: true } }', 'did you mean exits'],
    [`{ w: { run: "x \${port}" } }`, 'can use only variables from `vars`'],
    ['{ w: { run: x, env: { CONCORD_NODES: "prod:1" } } }', 'the runner sets CONCORD_NODES'],
    ['{ a: { run: x, count: 32 }, b: { run: x } }', 'at most 32 copies'],
  ] as const)
    it(`are refused with "${message}"`, () => {
      expect(() => appsOf(apps, rest)).to.throw(message);
    });
});

describe('the environment of an app', () => {
  const [app] = appsOf('{ w: { run: x, env: { PORT: 1 } } }') as [BatchApp];
  const neutral = { PATH: '/bin', CONCORD_BULLMQ_TIMEOUT_MS: '5', CONCORD_WITH_LOCK: 'marker' };
  const inherited = {
    ...neutral,
    ...{ PORT: '2', CONCORD_CONNECT: 'prod', CONCORD_NODES: 'prod:1', CONCORD_CLIENT_ID: 'ci' },
    ...{ CONCORD_SECRET: 'secret', CONCORD_NODE_CONFIG: 'node.yaml', CONCORD_FENCE: 'prod:7' },
  };
  const environmentOf = (options: Partial<GlobalOptions>, local: string[] | null) =>
    createAppEnvironment(app, inherited, { ...DEFAULT_OPTIONS, ...options }, local);
  const expected = { ...neutral, PORT: '1', CONCORD_CLIENT_ID: 'w', CONCORD_NODES: 'a:1', CONCORD_CONNECT: 'a:1' };

  it('has nothing of another cluster on a temporary one, even in a TUI that is connected to that other cluster', () => {
    for (const options of [
      {},
      { connect: ['prod:1'], connectName: 'prod' },
      { connect: ['prod:1'], isOwnNode: true as const },
    ])
      expect(environmentOf(options, ['a:1'])).to.deep.equal(expected);
  });

  it('has the inherited secret only if the runner logs in with it', () => {
    expect(environmentOf({ connect: ['a:1'] }, null)).to.deep.equal({ ...expected, CONCORD_SECRET: 'secret' });
    expect(environmentOf({ connect: ['a:1'], login: { by: 'secret', file: 'f' } }, null)).to.deep.equal(expected);
  });

  it("has the runner's secret file by its absolute path, unless the app has a secret of its own", () => {
    const withEnv = (env: Record<string, string>) =>
      createAppEnvironment(
        { ...app, env },
        { CONCORD_SECRET_FILE: 'file' },
        { ...DEFAULT_OPTIONS, connect: ['a:1'] },
        null,
      );
    expect(withEnv({})).to.include({ CONCORD_SECRET_FILE: `${process.cwd()}/file` });
    expect(withEnv({ CONCORD_SECRET: 'own' })).to.not.have.property('CONCORD_SECRET_FILE');
  });
});

describe('a step that names apps', () => {
  const apps = appsOf('{ w: { run: x, count: 2 }, api: { run: x } }');
  const split = (line: string) => splitAppCommand(parseCommand(line), apps);

  it('controls all copies of an app, and leaves the nodes to the cluster', () => {
    const { commands, control } = split('kill w n1 w-1');
    expect(control).to.deep.equal({ action: 'kill', names: ['w-1', 'w-2'] });
    expect(commands.map((command) => command.arguments)).to.deep.equal([{ node: 'n1' }]);
  });

  it('partitions and heals each copy as a client', () => {
    for (const word of ['partition', 'heal'])
      expect(split(`${word} w`).commands.map(({ flags }) => flags)).to.deep.equal([
        { client: 'w-1' },
        { client: 'w-2' },
      ]);
  });

  it('does not mistake a queue or `all` for an app', () => {
    for (const line of ['produce api 1', 'kill all'])
      expect(split(line)).to.deep.equal({ commands: [parseCommand(line)], control: null });
  });

  for (const line of ['slow api 1s', 'partition api | n1', 'partition api --one-way'])
    it(`refuses ${line}`, () => {
      expect(() => split(line)).to.throw(/an app/);
    });
});

describe('the output of an app', () => {
  async function linesOf(...chunks: (string | Buffer)[]): Promise<string[]> {
    const [output, stream] = [new AppOutput(() => {}), new PassThrough()];
    output.follow(stream);
    for (const chunk of chunks) stream.write(chunk);
    await once(stream.end(), 'close');
    return output.lines.map(({ text }) => text);
  }

  it('is text without control characters, even if they are split across writes', async () => {
    const euro = Buffer.from('€');
    const chunks = [
      '\u001b[3',
      '1mred\u0007\r\n\u001b]0;title\u0007',
      euro.subarray(0, 1),
      euro.subarray(1),
      '\u202e\0',
    ];
    expect(await linesOf(...chunks)).to.deep.equal(['red', '€']);
  });

  it('keeps a limited number of lines of limited length', async () => {
    const lines = await linesOf('old\n'.repeat(500), 'x'.repeat(100_000), 'y'.repeat(100_000));
    expect(lines).to.have.lengthOf(BATCH_LIMITS.app_lines_max);
    expect(lines.at(-1)).to.equal('x'.repeat(BATCH_LIMITS.app_line_length_max));
  });
});
