/** Tests running batch files: step order, parallel clients, what stops a run, and the exit code. */

import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { EXIT } from '../../../../../tui/line-mode/exit-code.js';
import { BATCH_LIMITS } from '../../../../../tui/tools/batch/limits.js';
import { type BatchRunResult, createQueueCluster, runBatchText } from '../../../../support/tui/batch-harness.js';
import { bodyOf, type RecordedRequest, untilCancelled } from '../../../../support/tui/command-fakes.js';

/** Builds a single-client batch file with these lines under `steps:`. */
const batchWithSteps = (...lines: string[]) => `version: 1\nsteps:\n${lines.map((line) => `  ${line}\n`).join('')}`;

/** Returns the failed step of a batch run, and asserts that exactly one step failed. */
function onlyFailedStep({ stepResults }: BatchRunResult) {
  const [first, ...more] = stepResults.filter(({ outcome }) => outcome === 'missed');
  expect(more).to.be.empty;
  if (first === undefined) throw new Error('no step failed');
  return first;
}

describe('step execution in batch files', () => {
  it('runs steps in order and stops at the first failed step', async () => {
    const batchRun = await runBatchText(batchWithSteps('- enqueue(5)', '- run: dequeue', '  expect: 6', '- size'));
    expect(batchRun.lines).to.deep.equal(['main enqueue(5) held', 'main dequeue missed']);
    expect(onlyFailedStep(batchRun).difference).to.deep.equal({ field: 'result', expected: 6, actual: 5 });
    expect(batchRun.totals).to.include({
      clients: 1,
      steps: 3,
      held: 1,
      missed: 1,
      stopped: 0,
      skipped: 1,
      runs: 2,
      code: EXIT.failed,
    });
  });

  it('fails a step whose command returns an error, unless the step expects that error', async () => {
    const cluster = () => createQueueCluster({ 'queue.size': new ConcordError('NO_LEADER') });
    expect((await runBatchText(batchWithSteps('- size'), { cluster: cluster() })).totals.code).to.equal(EXIT.failed);
    const expected = await runBatchText(batchWithSteps('- {run: size, expect: {error: NO_LEADER}}'), {
      cluster: cluster(),
    });
    expect(expected.totals).to.include({ held: 1, code: EXIT.ok });
    expect((await runBatchText(batchWithSteps('- {run: size, expect: {error: NO_LEADER}}'))).totals.code).to.equal(
      EXIT.failed,
    );
  });

  it('notes that --json and --raw in a step do not change the report', async () => {
    const { stepResults } = await runBatchText(batchWithSteps('- size --json', '- size --raw', '- size'));
    const flags = stepResults.map(({ reply }) => /^--\w+(?= does not change)/.exec(reply?.notes?.[0] ?? '')?.[0]);
    expect(flags).to.deep.equal(['--json', '--raw', undefined]);
  });

  it('captures fields of a reply for later steps', async () => {
    const cluster = createQueueCluster();
    const batchRun = await runBatchText(
      batchWithSteps(
        '- run: enqueue("a b")',
        '  capture: {id: result.id, where: node}',
        '- run: dequeue',
        '  capture: {body: result}',
        `- enqueue({id: \${id}, body: \${body}, at: "\${where}"})`.replace(/^- (.*)$/, "- '$1'"),
        '- run: dequeue',
        `  expect: {equals: {id: "\${id}", body: "\${body}", at: n1}}`,
      ),
      { cluster },
    );
    expect(batchRun.totals.code).to.equal(EXIT.ok);
    expect(cluster.requests.filter(({ name }) => name === 'queue.enqueue').map(bodyOf)).to.deep.equal([
      'a b',
      { id: 1, body: 'a b', at: 'n1' },
    ]);
  });

  it('substitutes a captured value even if it is null', async () => {
    const cluster = createQueueCluster();
    const captured = ['- {run: dequeue, capture: {body: result}}', `- enqueue(\${body})`];
    const batchRun = await runBatchText(batchWithSteps(...captured), { cluster });
    expect(batchRun.lines).to.deep.equal(['main dequeue held', 'main enqueue(null) held']);
    expect(cluster.requests.filter(({ name }) => name === 'queue.enqueue').map(bodyOf)).to.deep.equal([null]);
  });

  for (const name of ['__proto__', 'constructor', 'toString'])
    it(`sets and captures a variable named ${name}`, async () => {
      const [withVariable, captured] = [createQueueCluster(), createQueueCluster()];
      await runBatchText(`${batchWithSteps(`- enqueue(\${${name}})`)}vars: {${name}: 7}\n`, { cluster: withVariable });
      const capture = `- {run: enqueue(5), capture: {${name}: result.id}}`;
      await runBatchText(batchWithSteps(capture, `- enqueue(\${${name}})`), { cluster: captured });
      const bodies = [withVariable, captured].map(({ requests }) =>
        requests.filter((request) => request.name === 'queue.enqueue').map(bodyOf),
      );
      expect(bodies).to.deep.equal([[7], [5, 1]]);
    });

  it('substitutes variables in field paths', async () => {
    const batchRun = await runBatchText(
      batchWithSteps(
        '- {run: groups, capture: {leader: result.s0.leader}}',
        `- {run: nodes, capture: {state: "result.\${leader}.state"}, expect: {field: "result.\${leader}.role", equals: leader}}`,
        `- {run: "enqueue(\${state})"}`,
        '- {run: dequeue, expect: up}',
      ),
    );
    expect(batchRun.totals, batchRun.lines.join('\n')).to.include({ held: 4, code: EXIT.ok });
  });

  it('fails a step if the field to capture is missing or the captures exceed the size limit', async () => {
    const missingField = await runBatchText(batchWithSteps('- run: size', '  capture: {x: result.id}'));
    expect(onlyFailedStep(missingField).reason).to.equal(
      'cannot capture x: result is the number 0, which has no fields',
    );
    const large = 'x'.repeat(900_000);
    const cluster = createQueueCluster({ 'queue.dequeue': [1, encode(large)] });
    const captures = ['a', 'b', 'c'].map((name) => `- {run: dequeue, capture: {${name}: result}}`);
    const tooLarge = await runBatchText(batchWithSteps(...captures), { cluster });
    expect(tooLarge.totals).to.include({ held: 2, missed: 1, code: EXIT.failed });
    expect(onlyFailedStep(tooLarge).reason).to.contain(String(BATCH_LIMITS.captured_bytes_max));
  });

  it('repeats a step with a counter and a delay, and reports the step once', async () => {
    const cluster = createQueueCluster();
    const batchRun = await runBatchText(batchWithSteps(`- run: enqueue(job-\${i})`, '  repeat: 3', '  pace: 10ms'), {
      cluster,
    });
    expect(cluster.requests.map(bodyOf)).to.deep.equal(['job-1', 'job-2', 'job-3']);
    expect(batchRun.stepResults).to.have.length(1);
    expect(batchRun.stepResults[0]).to.include({ runs: 3 });
    expect(batchRun.totals).to.include({ runs: 3, ms: 20 });
  });

  it('repeats the steps of a `do` block together, and reports each once', async () => {
    const batchRun = await runBatchText(
      batchWithSteps(
        '- repeat: 3',
        '  do:',
        `    - enqueue(\${i})`,
        '    - do: [size]',
        '    - run: dequeue',
        `      expect: \${i}`,
      ),
    );
    expect(batchRun.stepResults.map(({ reply, runs }) => [reply.command, runs])).to.deep.equal([
      ['enqueue(3)', 3],
      ['size', 3],
      ['dequeue', 3],
    ]);
  });

  it('reports a step once even if repeats are nested', async () => {
    const cluster = createQueueCluster();
    const batchRun = await runBatchText(
      batchWithSteps('- repeat: 2', '  do:', `    - {run: "enqueue(\${i})", repeat: 3}`),
      { cluster },
    );
    expect(cluster.requests.map(bodyOf)).to.deep.equal([1, 2, 3, 1, 2, 3]);
    expect(batchRun.stepResults.map(({ runs }) => runs)).to.deep.equal([6]);
  });

  it('reports every step of a repeated block if one of them fails', async () => {
    const batchRun = await runBatchText(
      batchWithSteps(
        '- repeat: 5',
        '  do:',
        '    - size',
        `    - enqueue(\${i})`,
        '    - run: size',
        '      expect: {below: 3}',
      ),
    );
    expect(batchRun.stepResults.map(({ reply, runs, outcome }) => [reply.command, runs, outcome])).to.deep.equal([
      ['size', 3, 'held'],
      ['enqueue(3)', 3, 'held'],
      ['size', 3, 'missed'],
    ]);
    expect(batchRun.totals).to.include({ steps: 3, held: 2, missed: 1, skipped: 0, runs: 9 });
  });

  it('retries a step until its expectation is met or the `within` time expires', async () => {
    let size = 0;
    const cluster = createQueueCluster({ 'queue.size': () => ++size });
    const batchRun = await runBatchText(batchWithSteps('- {run: size, within: 5s, expect: 4}'), { cluster });
    expect(batchRun.stepResults[0]).to.include({ outcome: 'held', lastRunAttempts: 4, runs: 1 });
    const neverMet = await runBatchText(batchWithSteps('- {run: size, within: 100ms, expect: a}'), {
      cluster: createQueueCluster(),
    });
    expect(onlyFailedStep(neverMet).lastRunAttempts).to.be.within(2, 5);
    expect(onlyFailedStep(neverMet).difference).to.include({ expected: 'a', actual: 0 });
    expect(neverMet.totals.ms).to.be.at.most(100);
  });

  it('reports the last response of a failed step, not the timeout of its final attempt', async () => {
    let asked = 0;
    const cluster = createQueueCluster({
      'queue.size': ({ options }: RecordedRequest) => {
        asked++;
        return (options?.timeout_ms ?? 0) < 50 ? new ConcordError('DEADLINE', 'no answer within 2 ms') : 7;
      },
    });
    const missed = onlyFailedStep(
      await runBatchText(batchWithSteps('- {run: size, within: 100ms, expect: 9}'), { cluster }),
    );
    expect(missed.reply.result).to.equal(7);
    expect(missed.difference).to.deep.include({ expected: 9, actual: 7 });
    expect(missed.lastRunAttempts).to.equal(asked);
  });

  it('limits the timeout of a command to the remaining `within` time', async () => {
    const cluster = createQueueCluster();
    await runBatchText(
      batchWithSteps('- {run: size, within: 100ms}', '- {run: size, within: 1h}', '- size --timeout 3s'),
      { cluster },
    );
    expect(cluster.requests.map(({ options }) => options?.timeout_ms)).to.deep.equal([100, 5000, 3000]);
  });

  it('fails a step whose expectation is met only after the `within` time', async () => {
    let advanceClock = (_ms: number) => {};
    const cluster = createQueueCluster({
      'queue.size': () => {
        advanceClock(2000);
        return 0;
      },
    });
    const exposeAdvanceClock = (advance: typeof advanceClock) => {
      advanceClock = advance;
    };
    const batchRun = await runBatchText(batchWithSteps('- {run: size, within: 1s}'), { cluster, exposeAdvanceClock });
    expect(onlyFailedStep(batchRun).reason).to.equal(
      'the expectation was met only after 2.0 s, later than `within` allows',
    );
    expect(batchRun.totals.code).to.equal(EXIT.failed);
  });

  it('does not retry a command after an indefinite error', async () => {
    const cluster = createQueueCluster({ 'queue.enqueue': new ConcordError('TIMEOUT') });
    const batchRun = await runBatchText(batchWithSteps('- {run: enqueue 5, within: 5s}'), { cluster });
    expect(onlyFailedStep(batchRun).lastRunAttempts).to.equal(1);
    expect(batchRun.totals.code).to.equal(EXIT.unknown);
    const definite = createQueueCluster({ 'queue.enqueue': new ConcordError('NO_LEADER') });
    expect(
      onlyFailedStep(await runBatchText(batchWithSteps('- {run: enqueue 5, within: 1s}'), { cluster: definite }))
        .lastRunAttempts,
    ).to.be.greaterThan(5);
  });

  it('runs commands that control nodes, such as `kill`', async () => {
    const batchRun = await runBatchText(batchWithSteps('- kill n2', '- {run: kill n9, expect: {error: UNKNOWN_NODE}}'));
    expect(batchRun.stepResults[0]?.reply.result).to.deep.equal({ node: 'n2', state: 'killed', pid: null });
    expect(batchRun.totals.code).to.equal(EXIT.ok);
  });

  it('waits for the duration of a `sleep` step', async () => {
    const batchRun = await runBatchText(batchWithSteps('- sleep: 2s'));
    expect(batchRun.lines).to.deep.equal(['main sleep 2000ms held']);
    expect(batchRun.totals).to.include({ ms: 2000, runs: 0 });
  });

  it('continues a plain text batch after a failure, unless it is set to stop on errors', async () => {
    const cluster = () => createQueueCluster({ 'queue.dequeue': new ConcordError('NO_LEADER') });
    const batchRun = await runBatchText('dequeue\nsize\n', { file: 'b.txt', cluster: cluster() });
    expect(batchRun.lines).to.deep.equal(['main dequeue missed', 'main size held']);
    expect(batchRun.totals.code).to.equal(EXIT.failed);
    const stopped = await runBatchText('dequeue\nsize\n', { file: 'b.txt', cluster: cluster(), stopOnError: true });
    expect(stopped.lines).to.deep.equal(['main dequeue missed']);
  });
});

describe('`finally` steps in batch files', () => {
  const finallySection = 'finally:\n  - {run: size, expect: 9}\n  - dequeue\n';

  it('runs every `finally` step after a failure, even if an earlier `finally` step fails', async () => {
    const batchRun = await runBatchText(
      `${batchWithSteps('- enqueue(5)', '- {run: size, expect: 7}', '- size')}${finallySection}`,
    );
    expect(batchRun.lines).to.deep.equal([
      'main enqueue(5) held',
      'main size missed',
      'main size missed',
      'main dequeue held',
    ]);
    expect(batchRun.totals).to.include({ skipped: 1, code: EXIT.failed });
  });

  it('skips a step that needs a variable that was never captured', async () => {
    const text = `${batchWithSteps('- {run: size, expect: 7}', '- {run: size, capture: {n: result}}')}finally:\n  - enqueue(\${n})\n  - dequeue\n`;
    const batchRun = await runBatchText(text);
    expect(batchRun.lines).to.deep.equal(['main size missed', 'main dequeue held']);
    expect(batchRun.totals.skipped).to.equal(2);
  });

  it('runs the `finally` steps after one interrupt, but stops them at a second interrupt', async () => {
    const cluster = () => createQueueCluster({ 'queue.dequeue': untilCancelled });
    const text = `${batchWithSteps('- dequeue --wait 1h', '- size')}finally:\n  - size\n  - dequeue --wait 1h\n`;
    const batchRun = await runBatchText(text, {
      cluster: cluster(),
      exposeInterrupts: (once, twice) => {
        setImmediate(once);
        setImmediate(() => setImmediate(twice));
      },
    });
    expect(batchRun.lines).to.deep.equal([
      'main dequeue --wait 1h stopped',
      'main size held',
      'main dequeue --wait 1h stopped',
    ]);
    expect(batchRun.totals).to.include({ stopped: 2, missed: 0, skipped: 1, code: EXIT.interrupted });
  });

  it('skips the `finally` steps if no other step has run', async () => {
    const batchRun = await runBatchText(`${batchWithSteps('- size')}${finallySection}`, {
      exposeInterrupts: (once) => once(),
    });
    expect(batchRun.stepResults).to.be.empty;
    expect(batchRun.totals).to.include({ skipped: 3, code: EXIT.interrupted });
  });
});

describe('multiple clients in a batch file', () => {
  const batchWithClients = (...lines: string[]) =>
    `version: 1\nclients:\n${lines.map((line) => `  ${line}\n`).join('')}`;

  it('runs clients in parallel, each with its own session and variables', async () => {
    const asked: string[] = [];
    const cluster = createQueueCluster();
    const batchRun = await runBatchText(
      batchWithClients(
        `- {name: a, count: 2, steps: ["enqueue(\${client}/\${index})"]}`,
        '- {name: b, steps: [size, size]}',
      ),
      {
        cluster,
        onSessionRequest: (client) => asked.push(client),
      },
    );
    expect(asked.slice(0, 3)).to.deep.equal(['a-1', 'a-2', 'b']);
    expect(cluster.requests.filter(({ name }) => name === 'queue.enqueue').map(bodyOf)).to.deep.equal([
      'a-1/1',
      'a-2/2',
    ]);
    expect(batchRun.totals).to.include({ clients: 3, steps: 4, held: 4 });
  });

  it('disconnects the client that a `vanish` step names', async () => {
    const vanished: string[] = [];
    const text = batchWithClients('- {name: a, steps: [size, {vanish: b}, {vanish: a}, size]}', '- {name: b}');
    const batchRun = await runBatchText(text, { onVanish: (client) => vanished.push(client) });
    expect(vanished).to.deep.equal(['b', 'a']);
    expect(batchRun.lines).to.deep.equal(['a size held', 'a vanish b held', 'a vanish a held', 'a size held']);
  });

  it('runs a step in the session of the client that `as` names', async () => {
    const asked: string[] = [];
    const text = batchWithClients(
      '- {name: a, steps: [{run: size, as: b}, {as: b, do: [size, {run: size, as: a}]}]}',
      '- {name: b}',
    );
    await runBatchText(text, { onSessionRequest: (client) => asked.push(client) });
    expect(asked).to.deep.equal(['b', 'b', 'a']);
  });

  it('continues other clients after one fails, unless the run is set to stop on errors', async () => {
    const text = batchWithClients(
      '- {name: a, steps: [{run: size, expect: 5}, size]}',
      '- {name: b, steps: [{sleep: 1s}, size]}',
    );
    const batchRun = await runBatchText(text);
    expect(batchRun.lines).to.deep.equal(['a size missed', 'b sleep 1000ms held', 'b size held']);
    const stopped = await runBatchText(text, { stopOnError: true });
    expect(stopped.lines).to.deep.equal(['a size missed', 'b sleep 1000ms stopped']);
    expect(stopped.totals).to.include({ missed: 1, stopped: 1, skipped: 2, code: EXIT.failed });
  });

  it('holds clients at a barrier until all have arrived, on every repetition', async () => {
    const cluster = createQueueCluster();
    const text = batchWithClients(
      `- {name: a, count: 2, steps: [{repeat: 3, do: ["enqueue(\${i})", {barrier: x}]}]}`,
      `- {name: b, steps: [{repeat: 3, do: [{sleep: 1s}, "enqueue(\${i})", {barrier: x}]}]}`,
    );
    const batchRun = await runBatchText(text, { cluster });
    expect(batchRun.totals.code).to.equal(EXIT.ok);
    expect(cluster.requests.map((asked: RecordedRequest) => bodyOf(asked))).to.deep.equal([1, 1, 1, 2, 2, 2, 3, 3, 3]);
  });

  it('fails a barrier step if another client has ended without reaching the barrier', async () => {
    const text = batchWithClients(
      '- {name: a, steps: [{run: size, expect: 5}, {barrier: x}]}',
      '- {name: b, steps: [{barrier: x}, size]}',
    );
    const batchRun = await runBatchText(text);
    expect(batchRun.lines).to.deep.equal(['a size missed', 'b barrier x missed']);
    expect(batchRun.stepResults[1]?.reason).to.equal('client a ended before it reached barrier x');
    const early = batchWithClients(
      '- {name: a, steps: [{barrier: x}]}',
      '- {name: b, steps: [{repeat: 2, do: [{barrier: x}]}]}',
    );
    expect((await runBatchText(early)).stepResults.at(-1)?.reason).to.equal(
      'client a ended before it reached barrier x',
    );
  });

  it('reports a deadlock if clients wait for each other at different barriers', async () => {
    const text = batchWithClients(
      '- {name: a, steps: [{barrier: x}, {barrier: y}]}',
      '- {name: b, steps: [{barrier: y}, {barrier: x}]}',
    );
    const batchRun = await runBatchText(text);
    expect(batchRun.totals).to.include({ missed: 2, code: EXIT.failed });
    expect(batchRun.stepResults[0]?.reason).to.equal(
      'deadlock: the clients are waiting for each other at different barriers',
    );
  });

  it('releases clients from barriers on an interrupt', async () => {
    const cluster = createQueueCluster({ 'queue.dequeue': untilCancelled });
    const text = batchWithClients(
      '- {name: a, steps: [{barrier: x}]}',
      '- {name: b, steps: [dequeue --wait 1h, {barrier: x}]}',
    );
    const batchRun = await runBatchText(text, {
      cluster,
      exposeInterrupts: (once) => setImmediate(() => setImmediate(once)),
    });
    expect(batchRun.lines).to.deep.equal(['a barrier x stopped', 'b dequeue --wait 1h stopped']);
    expect(batchRun.totals.code).to.equal(EXIT.interrupted);
  });
});

describe('the exit code of a batch run', () => {
  const code = async (error: ConcordError, line = '- size') => {
    const cluster = createQueueCluster({ 'queue.size': error, 'queue.enqueue': error });
    return (await runBatchText(batchWithSteps(line), { cluster })).totals.code;
  };

  it('uses the exit code of the most severe step outcome', async () => {
    expect((await runBatchText(batchWithSteps('- size'))).totals.code).to.equal(EXIT.ok);
    expect(await code(new ConcordError('NO_LEADER'))).to.equal(EXIT.failed);
    expect(await code(new ConcordError('UNREACHABLE'))).to.equal(EXIT.unreachable);
    expect(await code(new ConcordError('TIMEOUT'), '- enqueue 5')).to.equal(EXIT.unknown);
    expect(await code(new ConcordError('TIMEOUT'), '- {run: size, expect: {error: TIMEOUT}}')).to.equal(EXIT.ok);
    expect(
      (await runBatchText(batchWithSteps('- size'), { cluster: new ConcordError('START_FAILED') })).totals.code,
    ).to.equal(EXIT.unreachable);
  });
});
