/** Tests the layout of `tail`, and that no scrolled view moves. */
import { expect } from 'chai';
import { createEvent, SCREEN_LIMITS, type TailOptions } from '../../../../../tui/screen/state/screen-state.js';
import { scrollRange } from '../../../../../tui/screen/view/console-rows.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { groupState, healthyEvents, okReply, statusEvent } from '../../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../../support/tui/rendered-screen.js';
import { failoverScene, fiveNodeScene, SCREEN_SIZES } from '../../../../support/tui/scenes.js';

const THEME = createTheme({ ascii: false, colour: false });
let screen: RenderedScreen;

function tail(columns: number, rows: number, options: Partial<TailOptions> = {}): void {
  screen = failoverScene(new RenderedScreen({ columns, rows }));
  screen.store.dispatch({ kind: 'tail', options: { node: null, content: 'group', ...options } });
}

/** Returns the text inside each frame whose title matches, without times. */
async function framesOf(title: RegExp): Promise<string[][]> {
  const rows = (await screen.text()).split('\n');
  const top = rows.findIndex((row) => title.test(row));
  const inside = rows.slice(top + 1, top + rows.slice(top).findIndex((row) => row.startsWith('╰')));
  return [...(rows[top] ?? '').matchAll(/╭.*?╮/g)].map(({ 0: border, index }) =>
    inside
      .map((row) =>
        row
          .slice(index + 2, index + border.length - 2)
          .replace(/^[\d:.]+ +/, '')
          .trimEnd(),
      )
      .filter((row) => row !== ''),
  );
}

const lineAt = (wall: number, text: string, level = 30) => ({
  node: 'n1',
  level,
  time: new Date(wall).toISOString(),
  text,
});

describe('the node panes', () => {
  afterEach(() => screen.close());

  it("show each node's lines about the displayed group under its card", async () => {
    tail(120, 40);
    expect(await framesOf(/n1: group s0.*n2: group s0.*n3: group s0/)).to.deep.equal([
      ['won term 7', 'killed'],
      ['follows n1 in term 7'],
      ['follows n1 in term 7', 'follows n2 in term 8'],
    ]);
  });

  it('form one list in a narrow terminal, and name the group of each line if all are shown', async () => {
    tail(80, 24, { content: 'all' });
    const [list] = await framesOf(/all nodes: all groups/);
    expect(list?.slice(-3)).to.have.members([
      'n1    killed',
      'n3 c  follows n2 in term 4',
      'n3 s0 follows n2 in term 8',
    ]);
  });

  it('split no word in the narrow panes of five nodes', async () => {
    screen = fiveNodeScene(new RenderedScreen({ columns: 120, rows: 40 }), { leaving: '', moving: '' });
    const faults = [{ fault: 'partition', peer: 'n2', way: 'both', ms: null, percent: null }] as const;
    screen.observe({ kind: 'status', node: 'n1', whole: false, state: { faults } });
    screen.store.dispatch({ kind: 'tail', options: { node: null, content: 'group' } });
    expect((await framesOf(/n1: group/))[0]?.join(' ')).to.include('partitioned');
  });

  for (const { columns, rows } of SCREEN_SIZES)
    it(`fill a terminal of ${columns} x ${rows} exactly`, async () => {
      tail(columns, rows);
      expect((await screen.text()).split('\n')).to.have.lengthOf(rows);
    });

  it("include the warnings of a node's log, except those about a lost contact", async () => {
    tail(80, 24, { node: 'n1' });
    const { wall } = screen.store.get();
    const lines = [lineAt(wall, 'role'), lineAt(wall, 'peer down  peer=n2', 40), lineAt(wall, 'peer refused', 40)];
    screen.store.dispatch({ kind: 'log-lines', lines });
    expect(await framesOf(/n1: group s0/)).to.deep.equal([['won term 7', 'killed', 'warning peer refused']]);
  });

  it('remove escape sequences from raw lines, and hide the lines after a rewound time', async () => {
    tail(80, 24, { content: 'raw' });
    const { wall, now } = screen.store.get();
    screen.store.dispatch({ kind: 'log-lines', lines: [lineAt(wall - 2000, 'a\u001b[31mb'), lineAt(wall, 'later')] });
    screen.store.dispatch({ kind: 'stand', at: now - 1000 });
    expect(await framesOf(/log files ─/)).to.deep.equal([['n1 ab']]);
  });

  function addAppLines(): void {
    const { wall } = screen.store.get();
    const lines = [
      { name: 'w-1', app: 'w', wall, text: 'a\u001b[2Jb' },
      { name: 'api', app: 'api', wall, text: 'up' },
    ];
    screen.store.dispatch({ kind: 'app-lines', lines });
  }

  it('show the output of apps beside the nodes, without control characters', async () => {
    tail(120, 40);
    addAppLines();
    expect((await framesOf(/n1: group s0.*n3: group s0.*apps/)).at(-1)).to.deep.equal(['w-1 ab', 'api up']);
  });

  it('show only the copies of the app that `tail` names', async () => {
    tail(80, 24, { node: 'w' });
    addAppLines();
    expect(await framesOf(/w: output/)).to.deep.equal([['w-1 ab']]);
  });

  it('keep a limited number of raw lines of limited length', () => {
    tail(80, 24, { content: 'raw' });
    const added = Array.from({ length: 900 }, (_, i) => lineAt(i, 'x'.repeat(5000)));
    screen.store.dispatch({ kind: 'log-lines', lines: added });
    const { lines } = screen.store.get().logs;
    expect(lines).to.have.lengthOf(SCREEN_LIMITS.log_lines_max);
    expect(lines.at(-1)).to.deep.equal(lineAt(899, 'x'.repeat(SCREEN_LIMITS.log_line_length_max)));
  });
});

describe('a scrolled view', () => {
  afterEach(() => screen.close());

  /** Adds a row to every view that scrolls. */
  function addRows(number: number): void {
    const s0 = groupState({ term: number, commit: number, last: number });
    screen.advance(1000).observe(statusEvent('n2', { s0 }));
    screen.output({ do: 'note', text: `notice ${number}`, tone: 'warn' });
    screen.store.dispatch({ kind: 'event', event: createEvent('warn', `event ${number}`) });
    screen.store.dispatch({ kind: 'log-lines', lines: [lineAt(screen.store.get().wall, `line ${number}`)] });
    const rows = Array.from({ length: 40 }, (_, back) => ({ index: number - back, term: 1, command: 'dequeue' }));
    screen.store.dispatch({ kind: 'log', rows });
  }

  const views = [
    { title: /─ output/, open: { kind: 'open', panel: null } },
    { title: /─ events/, open: { kind: 'open', panel: 'events' } },
    { title: /─ Raft/, open: { kind: 'open', panel: 'raft' } },
    { title: /─ n1: group/, open: { kind: 'tail', options: { node: null, content: 'group' } } },
    { title: /─ all nodes: log files/, open: { kind: 'tail', options: { node: null, content: 'raw' } } },
  ] as const;

  for (const { title, open } of views)
    for (const isRewound of [false, true])
      it(`stays still under ${title.source.slice(2)}${isRewound ? ' in a rewind' : ''}`, async () => {
        screen = new RenderedScreen({ columns: 120, rows: 40 }).observe(...healthyEvents());
        screen.store.dispatch(open);
        for (let number = 50; number < 90; number++) addRows(number);
        if (isRewound) screen.store.dispatch({ kind: 'stand', at: screen.clock.now() });
        const unscrolled = await framesOf(title);
        screen.store.dispatch({ kind: 'scroll', to: scrollRange(screen.store.get(), THEME).page });
        const scrolled = await framesOf(title);
        expect(scrolled).not.to.deep.equal(unscrolled);
        for (let number = 90; number < 95; number++) addRows(number);
        expect(await framesOf(title)).to.deep.equal(scrolled);
        expect(await screen.text()).to.match(/paused|new output/);
        screen.store.dispatch({ kind: 'stand', at: null });
        screen.store.dispatch({ kind: 'scroll', to: 0 });
        expect((await framesOf(title)).flat().join()).to.match(/\b94\b/);
      });

  it('returns to the end of the output when a command is entered', async () => {
    screen = new RenderedScreen({ columns: 80, rows: 24 }).observe(...healthyEvents());
    for (let number = 50; number < 90; number++) addRows(number);
    screen.store.dispatch({ kind: 'scroll', to: 5 });
    expect(await screen.addCommand('size', okReply('size', 777)).text()).to.include('777');
  });
});
