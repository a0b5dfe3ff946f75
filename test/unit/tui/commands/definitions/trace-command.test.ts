/** Tests the `trace` prefix (parsing, added output, and that it never loses the command's reply) and `slowest`. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { toOtlp } from '../../../../../tui/commands/definitions/cluster/otlp.js';
import { complete, NO_COMPLETION_NAMES } from '../../../../../tui/commands/parser/complete.js';
import { addYesFlag } from '../../../../../tui/commands/parser/confirm.js';
import { usageForLine } from '../../../../../tui/commands/parser/help.js';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { renderJson } from '../../../../../tui/commands/runtime/render.js';
import { formatTrace } from '../../../../../tui/format/trace-lines.js';
import { failureOf } from '../../../../support/failure.js';
import {
  createCommandContext,
  FakeCluster,
  nodeState,
  type RecordedRequest,
  runLine,
} from '../../../../support/tui/command-fakes.js';
import { SAMPLE_TRACE } from '../../../../support/tui/sample-trace.js';

describe('`trace` command', () => {
  it('can precede any command, and accepts its own flags at any position', () => {
    for (const line of ['trace produce jobs {a: 1} @n2 --otlp t.json', 'trace --otlp=t.json produce jobs {a: 1} @n2']) {
      const { word, arguments: args, node, ahead } = parseCommand(line);
      expect({ word, args, node, ahead }, line).to.deep.equal({
        word: 'produce',
        args: { queue: 'jobs', body: { a: 1 } },
        node: 'n2',
        ahead: { word: 'trace', flags: { otlp: 't.json' } },
      });
    }
    expect(parseCommand('trace enqueue(5)').arguments).to.deep.equal({ x: 5 });
    expect(parseCommand('trace enqueue -- --otlp').arguments, 'a value').to.deep.equal({ x: '--otlp' });
  });

  it('reports a syntax error at the correct character position', () => {
    const positions = ['trace', 'trace enqeue 5', 'trace enqueue 5 --fast', 'trace trace size'].map(
      (line) => failureOf(() => parseCommand(line)).details['position'],
    );
    expect(positions).to.deep.equal([5, 6, 16, 0]);
  });

  it('needs --yes if the traced command is destructive', () => {
    const { effect } = parseCommand('trace purge jobs');
    expect(effect).to.equal('destroys');
    expect(parseCommand(addYesFlag(parseCommand('trace purge jobs'))).flags).to.deep.equal({ yes: true });
  });

  it('provides completion and signature help for the traced command', () => {
    const { from, candidates } = complete('trace enq', 9, NO_COMPLETION_NAMES);
    expect([from, candidates[0]?.text]).to.deep.equal([6, 'enqueue']);
    expect(usageForLine('trace dequeue ')).to.equal(usageForLine('dequeue'));
    expect(usageForLine('trace ')).to.include('trace command...');
  });

  it("returns the traced command's result together with its spans", async () => {
    const cluster = new FakeCluster({ 'queue.size': 3 });
    cluster.traceReport = SAMPLE_TRACE;
    const response = await runLine(createCommandContext(cluster), 'trace size');
    expect([response.ok, response.result, response.trace]).to.deep.equal([true, 3, SAMPLE_TRACE]);
    expect(JSON.parse(renderJson(response)).result).to.deep.equal({ reply: 3, spans: SAMPLE_TRACE.spans });
  });

  it('does not run the command if the --otlp file cannot be written', async () => {
    const cluster = new FakeCluster({ 'queue.dequeue': [1, null] });
    const { error } = await runLine(createCommandContext(cluster), 'trace --otlp /nowhere/trace.json dequeue');
    expect([error?.code, error?.definite]).to.deep.equal(['LOCAL_FILE', true]);
    expect(cluster.requests).to.deep.equal([]);
  });

  it('writes one OpenTelemetry document to the --otlp file', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'trace-'));
    try {
      const cluster = new FakeCluster({ 'queue.size': 3 });
      cluster.traceReport = SAMPLE_TRACE;
      const file = join(directory, 'trace.json');
      await runLine(createCommandContext(cluster), `trace size --otlp ${file}`);
      const text = readFileSync(file, 'utf8');
      expect(text.trimEnd()).to.not.include('\n');
      expect(JSON.parse(text).resourceSpans).to.have.length(3);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it('renders one timeline bar per node', () => {
    expect(formatTrace(SAMPLE_TRACE)).to.deep.equal([
      '11 ms, 7 of them waiting for the disk of n2',
      'n1 |-=#######################=--| 0.5 received, 1.0 sent to followers, 10 synced, 11 responded',
      'n2 |  ---##################--   | 9.0 synced (quorum reached)',
    ]);
  });
});

describe('`slowest` command', () => {
  const slowCommand = (ms: number) => {
    const waits = [{ what: 'disk', where: 'n2', who: '', ms }] as const;
    return { command: 'enqueue(5)', client: 'web', group: 's0', index: ms, ms, since_ms: 1000, waits };
  };
  /** Creates a fake cluster in which n1 and n2 report slow commands. n3 does not respond. */
  const cluster = () =>
    new FakeCluster({
      status: ({ options }: RecordedRequest) => {
        const slowest = { n1: [slowCommand(9), slowCommand(3)], n2: [slowCommand(200)] }[options?.node ?? ''];
        if (slowest === undefined) throw new ConcordError('UNREACHABLE');
        return nodeState(options?.node ?? '', { slowest });
      },
    });

  it('lists the commands of all nodes, slowest first, and names the nodes without data', async () => {
    const { result, notes } = await runLine(createCommandContext(cluster()), 'slowest');
    const rows = result as { ms: number; node: string; waits: string }[];
    expect(rows.map(({ ms, node }) => [ms, node])).to.deep.equal([
      [200, 'n2'],
      [9, 'n1'],
      [3, 'n1'],
    ]);
    expect(rows[0]?.waits).to.equal('the disk of n2 200ms');
    expect(notes).to.deep.equal(['no data from n3: unreachable']);
  });

  it('queries only the node that is specified with @', async () => {
    expect(((await runLine(createCommandContext(cluster()), 'slowest @n1')).result as object[]).length).to.equal(2);
  });
});

/**
 * The export follows the JSON mapping of opentelemetry-proto: IDs in hex, 64-bit numbers as strings, and enums as
 * numbers.
 */
describe('OpenTelemetry export of a trace', () => {
  let last = 0;
  const randomHex = (bytes: number) => (++last).toString(16).padStart(2 * bytes, '0');
  const document = toOtlp('trace enqueue 5', SAMPLE_TRACE, { ended_at: 1_800_000_000_000, randomHex }) as {
    resourceSpans: {
      resource: { attributes: { key: string; value: { stringValue: string } }[] };
      scopeSpans: { scope: { name: string }; spans: Record<string, unknown>[] }[];
    }[];
  };
  const spans = document.resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap((scope) => scope.spans));

  it('exports the client and each node as a separate OpenTelemetry service', () => {
    const names = document.resourceSpans.map(({ resource }) => resource.attributes[0]);
    expect(names.map((name) => [name?.key, name?.value.stringValue])).to.deep.equal(
      ['client', 'n1', 'n2'].map((where) => ['service.name', `concord ${where}`]),
    );
  });

  it('makes the command the parent of all spans, with valid names, IDs and times', () => {
    const [root, ...children] = spans;
    expect(root).to.deep.include({ name: 'trace enqueue 5', kind: 1, endTimeUnixNano: '1800000000000000000' });
    expect(root).to.not.have.property('parentSpanId');
    expect(new Set(spans.map(({ spanId }) => spanId)).size).to.equal(SAMPLE_TRACE.spans.length + 1);
    for (const span of spans) {
      expect(span['traceId'])
        .to.match(/^[0-9a-f]{32}$/)
        .and.equal(root?.['traceId']);
      expect(span['spanId']).to.match(/^[0-9a-f]{16}$/);
      expect(span['name']).to.be.a('string').and.not.equal('');
      expect(BigInt(span['endTimeUnixNano'] as string) >= BigInt(span['startTimeUnixNano'] as string)).to.equal(true);
    }
    for (const child of children) expect(child['parentSpanId']).to.equal(root?.['spanId']);
  });
});
