/** Tests the colours of the MESI states, and the display of copies that no cache would serve. */
import { expect } from 'chai';
import type { NodeEvent } from '../../../../../protocol/client/types.js';
import type { LineState } from '../../../../../protocol/schema/services/cache.js';
import { describeEviction } from '../../../../../tui/commands/definitions/cache/cache-summaries.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { createCommandContext, FakeCluster, runLine } from '../../../../support/tui/command-fakes.js';
import { healthyEvents, okReply } from '../../../../support/tui/fake-cluster.js';
import { RenderedScreen, type RenderedScreenOptions } from '../../../../support/tui/rendered-screen.js';

function reportCity(node: string, state: LineState, since_ms: number, lease: { has_lease?: boolean } = {}): NodeEvent {
  const changes = [{ key: 'city', state, version: 1, cause: 'read', since_ms } as const];
  const cache = { modified: 0, exclusive: 0, shared: 0, invalid: 0, hits: 0, misses: 0, changes, ...lease };
  return { kind: 'status', node, whole: false, state: { cache } };
}

describe('the cache panel', () => {
  const screens: RenderedScreen[] = [];
  const render = (options: Partial<RenderedScreenOptions>, ...reports: NodeEvent[]) => {
    const screen = new RenderedScreen({ columns: 120, rows: 40, ...options });
    screens.push(screen);
    return screen.observe(...healthyEvents(), ...reports);
  };
  afterEach(() => {
    for (const screen of screens.splice(0)) screen.close();
  });

  it('names a cache without a lease instead of showing its state', async () => {
    const reports = [reportCity('n1', 'S', 9000, { has_lease: false }), reportCity('n2', 'S', 5000)];
    expect(await render({ ascii: true }, ...reports).text()).to.match(/city +! +S +- +no lease on n1; read by n2/);
    expect(await render({ columns: 70, rows: 20 }, ...reports).text()).to.include('city n2:S n1:no lease');
  });

  it("omits a copy that another node's later copy excludes", async () => {
    expect(await render({}, reportCity('n1', 'E', 9000), reportCity('n2', 'S', 5000)).text()).to.match(/city +· +S +·/);
  });

  it('colours a state only if the terminal has colours', async () => {
    const rowOf = async (colour: boolean) =>
      /city.*/.exec(await render({ colour }, reportCity('n1', 'M', 9000)).colouredFrame())?.[0];
    expect(await rowOf(true)).to.include('[1;35mM');
    expect(await rowOf(false)).to.include('[1mM');
  });
});

describe('cache states in replies', () => {
  const states = { n1: 'M', n2: 'I' };
  for (const [line, result, summary, letters] of [
    ['line E', { key: 'E on n3', states }, undefined, 'MI'],
    ['lines', [{ key: '{"E"}', states }], undefined, 'MI'],
    ['read E', 'it is in state E', 'cache hit: n1 has it in state S', 'S'],
    ['evict E', { key: '(E)' }, describeEviction('(E)', 'n1', 'M'), 'M'],
  ] as const)
    it(`are coloured in the reply of \`${line}\`, unlike keys and values`, () => {
      const reply = { ...okReply(line, result), ...(summary && { summary }) };
      const spans = replyRows(reply, 100, createTheme({ ascii: false, colour: true })).flat();
      expect(spans.flatMap(({ text, tone }) => (text === tone ? text : [])).join('')).to.equal(letters);
    });

  it('are replaced by a note if the cache has no lease', async () => {
    const lines = ({ options: { node } }: { options: { node: string } }) => [
      node === 'n1' ? ['city', 'E', 1, 0, false] : ['city', 'S', 2, 0],
    ];
    const { result, notes } = await runLine(createCommandContext(new FakeCluster({ lines })), 'lines');
    expect(result).to.have.deep.nested.property('0.states', { n2: 'S', n3: 'S' });
    expect(notes?.join()).to.include('the cache of n1 has no lease');
  });
});
