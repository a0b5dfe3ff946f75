/** Tests the CLI commands for counters, expiry, watches, ephemeral keys and transactions, through simulated nodes. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { parseCommand } from '../../../../tui/commands/parser/index.js';
import { executeLine } from '../../../../tui/commands/runtime/execute.js';
import { renderText } from '../../../../tui/commands/runtime/render.js';
import { rawValuesOf } from '../../../../tui/commands/runtime/reply-presentation.js';
import type { CommandContext } from '../../../../tui/connection/command-call.js';
import { exitCodeOf } from '../../../../tui/line-mode/exit-code.js';
import { findUnsettledReceipts } from '../../../../tui/screen/state/receipts.js';
import type { OutputEntry } from '../../../../tui/screen/state/screen-state.js';
import { createCommandContext, runForResult, runLine } from '../../../support/tui/command-fakes.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

describe('the commands for counters, watches, ephemeral keys and transactions', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let context: CommandContext;

  // The tests share one cluster, and each uses its own keys.
  before(async () => {
    cluster = await startCluster({ shards: 2, segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
    context = createCommandContext(client);
  });

  const run = (line: string) => cluster.result(runForResult(context, line));
  const replyTo = (line: string) => cluster.result(runLine(context, line));
  const textOf = async (line: string) => renderText(await replyTo(line), parseCommand(line).word);
  const rawOf = async (line: string) => rawValuesOf(parseCommand(`${line} --raw`), await replyTo(line));
  const consume = async (queue: string) => {
    const reply = await replyTo(`consume ${queue} --wait 5s`);
    return { reply, receipt: (reply.result as { receipt: string }[])[0]?.receipt };
  };

  it('adds 1 or a given integer to a counter, and sets the expiry only of a new key', async () => {
    expect(await run('increment hits')).to.deep.equal({ key: 'hits', value: 1, ttl: null });
    expect(await run('increment hits -5 --expire 1m')).to.deep.equal({ key: 'hits', value: -4, ttl: null });
    expect(await rawOf('increment hits 10 --durability memory')).to.deep.equal([6]);
    expect(await run('increment rate --expire 1m'))
      .to.have.property('ttl')
      .within(50_000, 60_000);
  });

  it('shows, changes and removes the expiry of a key', async () => {
    await run('write seat 12');
    expect(await textOf('expire seat 10m')).to.equal('key seat expires in 10m');
    expect(await run('ttl seat'))
      .to.have.property('ttl')
      .within(590_000, 600_000);
    expect(await run('expire seat never')).to.deep.equal({ key: 'seat', ttl: null });
    expect(await textOf('ttl seat')).to.equal('key seat never expires');
    expect(await rawOf('ttl seat')).to.deep.equal(['never']);
    expect(await run('read seat')).to.equal(12);
    for (const line of ['ttl missing', 'expire missing 1m'])
      expect(await replyTo(line), line).to.include({ ok: true, result: null, found: false });
  });

  it('returns the current values of a prefix as one reply', async () => {
    for (const key of ['list/b', 'list/a', 'lisp']) await run(`write ${key} false`);
    const rows = (await run('watch list/ --prefix --n 2')) as object[];
    expect(rows).to.have.length(2);
    for (const [i, key] of ['list/a', 'list/b'].entries())
      expect(rows[i]).to.include({ key, kind: 'set', value: false, initial: true });
  });

  it('prints the changes of a watched key while other commands change it', async () => {
    await run('write level 1');
    const steps = ['increment level', 'del level', 'write level 7', 'expire level 100ms'];
    const events: unknown[] = [];
    const printLine = async (line: string) => {
      const { kind, value } = JSON.parse(line);
      const step = steps[events.push([kind, value]) - 1];
      if (step !== undefined) await runForResult(context, step);
      return true;
    };
    await cluster.result(runForResult({ ...context, printLine }, 'watch level --n 6'));
    expect(events.map(String)).to.deep.equal(['set,1', 'set,2', 'deleted,', 'set,7', 'set,7', 'expired,']);
  });

  it('deletes a key of `write --ephemeral` when the session ends', async () => {
    const owner = await cluster.result(cluster.client('b'));
    await cluster.result(runForResult(createCommandContext(owner), 'write bound 1 --ephemeral'));
    expect(await run('read bound')).to.equal(1);
    await cluster.result(owner.close());
    await cluster.advance(2000);
    expect(await replyTo('read bound')).to.include({ found: false });
  });

  it('keeps a registered key until the command is cancelled', async () => {
    const controller = new AbortController();
    const registering = executeLine('register web-1 {port: 80}', context, controller.signal);
    await cluster.advance(2000);
    expect(await run('read web-1')).to.deep.equal({ port: 80 });
    controller.abort();
    expect(await cluster.result(registering)).to.include({ ok: true });
    expect(await replyTo('read web-1')).to.include({ found: false });
  });

  it('commits all parts of a transaction, and stops completing its receipts', async () => {
    for (const line of ['write a{t} 1', 'write b{t} 1', 'queue in{t} set keep=1h', 'produce in{t} 5']) await run(line);
    const { reply: consumed, receipt } = await consume('in{t}');
    const reply = await replyTo(
      `transaction {check: [{key: "a{t}", value: 1}], set: [{key: "a{t}", value: 2}], delete: ["b{t}"], produce: [{queue: "out{t}", body: 6}], ack: [{receipt: "${receipt}", result: 9}]}`,
    );
    const { value, version } = (await run('read a{t} --full')) as { value: number; version: number };
    const [job] = (await run('peek out{t}')) as { id: number; body: number }[];
    const empty = { version: null, id: null, duplicate: null };
    expect(reply.result).to.deep.equal([
      { ...empty, action: 'check', name: 'a{t}' },
      { ...empty, action: 'set', name: 'a{t}', version },
      { ...empty, action: 'delete', name: 'b{t}' },
      { ...empty, action: 'produce', name: 'out{t}', id: job?.id, duplicate: false },
      { ...empty, action: 'ack', name: receipt, id: 1 },
    ]);
    expect([value, job?.body, await run('read b{t}')]).to.deep.equal([2, 6, null]);
    expect(await run('job in{t} 1')).to.include({ state: 'completed', result: 9 });
    const output = [consumed, reply].map((item) => ({ form: 'done', reply: item }) as OutputEntry);
    expect(findUnsettledReceipts(output.slice(0, 1))).to.deep.equal([receipt]);
    expect(findUnsettledReceipts(output)).to.deep.equal([]);
  });

  it('changes nothing if a check fails or a receipt is stale', async () => {
    for (const line of ['write a{u} old', 'produce in{u} 5']) await run(line);
    const { receipt } = await consume('in{u}');
    await run(`nack ${receipt} --release`);
    await consume('in{u}');
    const set = 'set: [{key: "a{u}", value: "new"}]';
    const conflict = await replyTo(`transaction {${set}, check: [{key: "a{u}", version: 0}]}`);
    expect([conflict.error?.code, exitCodeOf(conflict)]).to.deep.equal(['CONFLICT', 1]);
    expect(conflict.error?.details).to.include({ key: 'a{u}', value: 'old' });
    expect((await replyTo(`transaction {${set}, ack: ["${receipt}"]}`)).error?.code).to.equal('STALE_RECEIPT');
    expect(await run('read a{u}')).to.equal('old');
  });

  it('reads a transaction from a file', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-transaction-'));
    try {
      const path = join(directory, 'order.json');
      writeFileSync(path, JSON.stringify({ set: [{ key: 'filed', value: 3 }] }));
      const replying = runForResult(context, `transaction --file ${JSON.stringify(path)}`);
      // The file is read in real time, which the simulated clock does not wait for.
      let isPending = true;
      const settled = replying.finally(() => (isPending = false));
      while (isPending) await Promise.all([cluster.advance(10), new Promise(setImmediate)]);
      await settled;
      expect(await run('read filed')).to.equal(3);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it('rejects bad input with an error that names the problem', async () => {
    await run('write word abc');
    for (const [line, code, text] of [
      ['increment word', 'INVALID', 'integer'],
      ['increment word 1.5', 'USAGE', 'by must be an integer'],
      ['write word 1 --expire 0s', 'USAGE', '`never`'],
      ['increment word --expire 0', 'USAGE', '`never`'],
      ['produce jobs 1 --expire 0', 'USAGE', '`never`'],
      ['mv a b --expire 0', 'USAGE', '`never`'],
      ['acquire a --hold 0', 'USAGE', '`never`'],
      ['transaction {set: [{key: "a", value: 1, expire_ms: 0}]}', 'INVALID', '"never"'],
      ['expire word 0', 'USAGE', '`never`'],
      ['watch', 'USAGE', '--prefix'],
      ['transaction', 'USAGE', '--file'],
      ['transaction order.json', 'USAGE', '--file'],
      ['transaction {}', 'INVALID', 'empty'],
      ['transaction {put: []}', 'INVALID', 'use set'],
      ['transaction {delete: ["word", "other"]}', 'INVALID', '{tag}'],
      [`transaction {delete: ${JSON.stringify(new Array(129).fill('word'))}}`, 'INVALID', 'up to 128'],
      ['transaction {delete: ["word"], ack: "s0.word.1.1"}', 'INVALID', 'must be an array'],
      ['transaction {delete: ["word"], ack: [5]}', 'INVALID', 'receipt from `consume`'],
      ['transaction {delete: ["word"], ack: ["s9.word.1.1"]}', 'INVALID', 'another cluster'],
    ] as const) {
      const { error } = await replyTo(line);
      expect(error?.code, line).to.equal(code);
      expect(error?.message, line).to.contain(text);
    }
    expect(await run('read word')).to.equal('abc');
  });

  const GUARDED_CHANGES = [
    'increment guarded',
    'expire guarded 1m',
    'write guarded 2 --ephemeral',
    'transaction {delete: ["guarded"]}',
  ];

  it('rejects an older fencing token', async () => {
    await run('write guarded 1 --fence build:9');
    for (const line of [...GUARDED_CHANGES, 'ttl guarded'])
      expect((await replyTo(`${line} --fence build:8`)).error?.code, line).to.equal('FENCED');
    expect(await run('increment guarded --fence build:9')).to.include({ value: 2, ttl: null });
  });

  it('allows only `ttl` and `watch` in read-only mode', async () => {
    await run('write visible 1');
    const readonly = createCommandContext(client, null, true);
    for (const line of [...GUARDED_CHANGES, 'register guarded 1'])
      expect((await runLine(readonly, line)).error?.code, line).to.equal('NOT_ALLOWED');
    for (const line of ['ttl visible', 'watch visible --n 1']) await cluster.result(runForResult(readonly, line));
  });
});
