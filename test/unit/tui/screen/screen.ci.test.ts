/** Tests what the TUI shows at each size, with golden files and invariants of every frame. */
import '../../../../tui/screen/env.js';
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { CacheLine } from '../../../../protocol/schema/node-state.js';
import type { PanelName } from '../../../../tui/screen/state/screen-state.js';
import { cursorPosition } from '../../../../tui/screen/view/console-rows.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import {
  downEvent,
  errorReply,
  groupState,
  healthyEvents,
  leaderState,
  localNode,
  okReply,
  statusEvent,
  upEvent,
} from '../../../support/tui/fake-cluster.js';
import { expectGolden, RenderedScreen, type RenderedScreenOptions } from '../../../support/tui/rendered-screen.js';
import {
  cacheScene,
  ESC,
  failoverScene,
  fileScene,
  fiveNodeScene,
  lockScene,
  memberLostEvent,
  queueScene,
  repairScene,
  SCREEN_SIZES,
  sessionScene,
  traceScene,
} from '../../../support/tui/scenes.js';

describe('TUI rendering', () => {
  let open: RenderedScreen[] = [];
  const render = (options: RenderedScreenOptions): RenderedScreen => {
    const created = new RenderedScreen(options);
    open.push(created);
    return created;
  };
  afterEach(() => {
    for (const item of open) item.close();
    open = [];
  });

  for (const size of SCREEN_SIZES) {
    const name = `${size.columns}x${size.rows}`;
    it(`shows the commands and results of a typical session at ${name}`, async () => {
      expectGolden(`session-${name}`, await sessionScene(render(size)).text());
    });
    it(`shows a failover at ${name}`, async () => {
      expectGolden(`failover-${name}`, await failoverScene(render(size)).text());
    });
  }

  for (const size of SCREEN_SIZES.slice(0, 4)) {
    const name = `${size.columns}x${size.rows}`;
    it(`shows queues, locks, keys and files as soon as they exist, at ${name}`, async () => {
      const text = await fileScene(lockScene(queueScene(cacheScene(render(size))))).text();
      expectGolden(`busy-${name}`, text);
      const isWide = size.columns > 100;
      expect(text).to.match(isWide ? /jobs +212 +3 +0 +66 +34 +w1 w2 w3 \+2/ : /jobs +212 /);
      expect(text).to.match(isWide ? /deploy +exclusive +you +118 +32s +2: ci-7 {2}ci-8/ : /deploy .*you /);
      expect(text).to.match(isWide ? /city +M +I +· +written by n1, invalid on n2/ : /city n1:M n2:I/);
      expect(text).to.match(isWide ? /models\/night\.bin +1\.2 GB +n1 n2 +copying to n3/ : /night\.bin/);
      expect(text).to.include('M1 E0 S0 I0');
      expect(text, 'the quit key is shown however many shortcuts there are').to.include('^D quit');
      if (size.columns === 120) expect(text).to.contain('queue mail has 2 new dead letters. To inspect: dead mail');
    });

    it(`shows the Raft panel with explanations, and can open every other panel full-screen, at ${name}`, async () => {
      const screen = lockScene(queueScene(cacheScene(render(size))));
      const open = (panel: PanelName) => screen.store.dispatch({ kind: 'open', panel });
      open('raft');
      const entry = { index: 1044, term: 1, kind: 'command', command: 'dequeue', on: ['n1', 'n2', 'n3'] };
      screen.store.dispatch({ kind: 'log', rows: [{ ...entry, index: 1043, command: 'enqueue(41)' }, entry] });
      const text = await screen.text();
      expectGolden(`raft-${name}`, text);
      expect(text.match(/term 7 .* commit 1,100/g)?.length).to.be.at.least(3);
      for (const panel of ['queues', 'locks', 'cache', 'events'] as const) {
        open(panel);
        expect(await screen.text(), panel).to.match(/╭─ (?:queues|locks|cache|events) ─.*Esc close ─╮/);
      }
    });
  }

  for (const size of SCREEN_SIZES.slice(1, 3)) {
    const name = `${size.columns}x${size.rows}`;
    it(`freezes the screen during a rewind, except for the live cluster health in the header, at ${name}`, async () => {
      const screen = lockScene(queueScene(cacheScene(render(size))));
      screen.store.dispatch({ kind: 'stand', at: screen.clock.now() - 1200 });
      const rewound = await screen.text();
      expectGolden(`past-${name}`, rewound);
      expect(rewound).to.match(/now ✓ AVAILABLE *\n/);
      screen.setProcesses(localNode('n1'), localNode('n2', 'killed'), localNode('n3', 'killed')).advance(3000);
      const later = await screen.text();
      expect(later).to.match(/now ✖ UNAVAILABLE *\n/);
      expect(later.split('\n').slice(1), 'all other rows').to.deep.equal(rewound.split('\n').slice(1));
      screen.store.dispatch({ kind: 'stand', at: null });
      expect(await screen.text()).to.match(/n3.* KILLED 3s/);
    });

    it(`shows where traced and slow commands spent their time, at ${name}`, async () => {
      const screen = traceScene(sessionScene(render(size)));
      expect(await screen.text())
        .to.include('11 ms, 7 of them waiting for the disk of n2')
        .and.include('F8 slowest');
      screen.store.dispatch({ kind: 'open', panel: 'slowest' });
      const text = await screen.text();
      expectGolden(`slowest-${name}`, text);
      expect(text).to.match(/203ms .*the disk of n2 201ms/);
    });
  }

  it('shows the initial screen before any status has arrived', async () => {
    expectGolden('begin-120x40', await render({ columns: 120, rows: 40 }).text());
  });

  it('distinguishes an evicted cache line from an invalidated one', async () => {
    const screen = sessionScene(render({ columns: 120, rows: 40 }));
    const none = { modified: 0, exclusive: 0, shared: 0, invalid: 0, hits: 0, misses: 0 };
    const pushCacheChange = (node: string, state: CacheLine['state'], cause: CacheLine['cause']) => {
      const changes = [{ key: 'seat', version: 3, since_ms: 50, state, cause }];
      screen.observe({ kind: 'status', node, whole: false, state: { cache: { ...none, changes } } });
    };
    pushCacheChange('n2', 'S', 'share');
    pushCacheChange('n3', 'I', 'evict');
    expect(await screen.text()).to.match(/seat +· +S +· +cached on n2/);
    pushCacheChange('n2', 'I', 'evict');
    expect(await screen.text()).to.match(/seat +· +· +· +no longer cached/);
    pushCacheChange('n1', 'M', 'write');
    pushCacheChange('n2', 'I', 'invalidate');
    expect(await screen.text()).to.match(/seat +M +I +· +written by n1, invalid on n2/);
  });

  it('does not show a key as written if a node acquired its cache line for a write that was rejected', async () => {
    const screen = sessionScene(render({ columns: 120, rows: 40 }));
    const seat = { key: 'seat', version: 3, since_ms: 50 } as const;
    const cache = { modified: 0, exclusive: 1, shared: 0, invalid: 0, hits: 0, misses: 0 };
    const pushCacheChange = (cause: CacheLine['cause']) =>
      screen.observe({
        kind: 'status',
        node: 'n1',
        whole: false,
        state: { cache: { ...cache, changes: [{ ...seat, state: 'E', cause }] } },
      });
    pushCacheChange('write');
    expect(await screen.text()).to.match(/seat +E +· +· +write by n1/);
    pushCacheChange('flush');
    expect(await screen.text()).to.match(/seat +E +· +· +written back by n1/);
  });

  it('suggests an example command in an empty panel of a local cluster', async () => {
    const screen = sessionScene(render({ columns: 80, rows: 24 }));
    screen.store.dispatch({ kind: 'processes', nodes: ['n1', 'n2', 'n3'].map((id) => localNode(id, 'running')) });
    for (const [panel, example] of Object.entries({
      queues: 'enqueue 5',
      locks: 'acquire deploy',
      cache: 'write city Oslo',
      files: 'put README.md readme',
    })) {
      screen.store.dispatch({ kind: 'open', panel: panel as PanelName });
      expect(await screen.text(), panel).to.include(`│ Nothing to show yet. Try ${example} `);
    }
  });

  it('shows nodes that are starting or have failed to start', async () => {
    const nodes = [
      localNode('n1', 'starting'),
      localNode('n2', 'starting'),
      { ...localNode('n3', 'failed'), reason: 'port 7103 is taken' },
    ];
    expectGolden(
      'starting-120x40',
      await render({ columns: 120, rows: 40 })
        .setProcesses(...nodes)
        .advance(1200)
        .text(),
    );
  });

  it('shows a lost quorum, the affected nodes and the command that restores the quorum', async () => {
    const screen = sessionScene(render({ columns: 80, rows: 24 }));
    screen.setProcesses(localNode('n1'), localNode('n2', 'paused'), localNode('n3', 'killed')).advance(3000);
    const text = await screen.text();
    expectGolden('lost-80x24', text);
    expect(text)
      .to.match(/n2 +‖ PAUSED 3s .* resume n2/)
      .and.match(/n3 +✖ KILLED 3s ago .* start n3/);
    expect(text.split('\n')[0]).to.include('UNAVAILABLE without n2 and n3: resume n2');
  });

  for (const size of SCREEN_SIZES.slice(1, 3)) {
    const name = `${size.columns}x${size.rows}`;
    it(`colours a failover and dims stale values, at ${name}`, async () => {
      const screen = await failoverScene(render(size)).colouredFrame();
      expectGolden(`colours-${name}`, screen.replaceAll(ESC, '^['));
      expect(screen).to.match(new RegExp(`${ESC}\\[2m[^${ESC}]*1,100`));
    });
  }

  it('uses no colour if colour is disabled, and still names every node state', async () => {
    const screen = await failoverScene(render({ columns: 120, rows: 40, colour: false })).colouredFrame();
    expect(screen).not.to.match(/\[(?:[\d;]*;)?(?:3\d|4\d|9\d)m/);
    expect(screen).to.include('KILLED').and.include('LEADER').and.include('follower');
  });

  it('uses only ASCII characters in ASCII mode', async () => {
    const screen = failoverScene(render({ columns: 80, rows: 24, ascii: true })).addCommand(
      'enqueue(ü)',
      okReply('x', '宽é'),
    );
    const text = await screen.text();
    expect(text).to.match(/^[\x20-\x7e\n]*$/);
    expectGolden('ascii-80x24', text);
  });

  for (const size of SCREEN_SIZES.slice(1, 3)) {
    const name = `${size.columns}x${size.rows}`;
    it(`shows a repairing node, what it waits for and which failures would stop groups, at ${name}`, async () => {
      const screen = repairScene(sessionScene(render(size)), ['n2'], '');
      const text = await screen.text();
      expectGolden(`damaged-${name}`, text);
      expect(text)
        .to.match(/n3 +✚ REPAIRING/)
        .and.include('waiting for n2');
      expect(text).to.include('AVAILABLE, but losing any of n1 n2 stops groups c s0');
      const resyncing = await repairScene(screen, [], 'n1').text();
      expect(resyncing).to.include('AVAILABLE, but losing n1 stops groups c s0').and.include('resyncing from n1');
    });

    it(`shows which node is receiving a snapshot, at ${name}`, async () => {
      const screen = sessionScene(render(size));
      screen.observe(
        statusEvent('n1', {
          c: leaderState('n1', { term: 3, commit: 17 }),
          s0: leaderState('n1', { commit: 9000, sending: ['n3'] }),
        }),
        statusEvent('n3', {
          c: groupState({ term: 3, commit: 17 }),
          s0: groupState({ installing: true, commit: 1100 }),
        }),
      );
      const text = await screen.text();
      expectGolden(`snapshot-${name}`, text);
      expect(text)
        .to.match(/n3 +⇣ installing/)
        .and.include('n3 is far behind and is receiving a snapshot of s0');
    });
  }

  for (const size of SCREEN_SIZES.slice(1, 3)) {
    const name = `${size.columns}x${size.rows}`;
    it(`shows a leaving member and a lost member in a cluster of five nodes and 33 groups, at ${name}`, async () => {
      const screen = fiveNodeScene(render(size), { leaving: 'n5', moving: 's3' });
      const text = await screen.text();
      expectGolden(`members-${name}`, text);
      expect(text)
        .to.match(size.columns < 120 ? /n5 .* leaving: \d+ groups to move/ : /leaving: \d+ +│\n.*groups to move +│$/m)
        .and.include('AVAILABLE, any one node can fail');
      screen.observe(downEvent('n3', 'connection closed')).advance(500);
      for (const id of ['n1', 'n2', 'n4', 'n5']) screen.observe(memberLostEvent(id, 'n3'));
      const lost = await screen.text();
      expectGolden(`members-lost-${name}`, lost);
      expect(lost).to.include('ELECTING new leaders for 6 of 33 groups');
    });
  }

  it('marks a repairing node with text and a symbol in ASCII mode without colour', async () => {
    const plain = await repairScene(
      sessionScene(render({ columns: 120, rows: 40, ascii: true, colour: false })),
      ['n2'],
      '',
    ).text();
    expect(plain).to.include('n3 % REPAIRING').and.include('! waiting for n2');
  });

  for (const size of SCREEN_SIZES.slice(1, 3)) {
    const name = `${size.columns}x${size.rows}`;
    it(`shows an acquired lock, lock waiters and a lost lock, at ${name}`, async () => {
      const held = { lock: 'build', mode: 'x', token: 118, session: 12 };
      const ci = { session: 17, client: 'ci-7', owner: 1 };
      const edges = [
        { waiter: { ...ci, mode: 's' }, holder: { session: 12, client: 'ann', owner: 1, mode: 'x' }, lock: 'build' },
        { waiter: { session: 19, client: 'ben', owner: 2, mode: 'x' }, holder: { ...ci, mode: 'x' }, lock: 'docs' },
      ];
      const metadata = { group: 'c', term: 3, index: 118 };
      const screen = sessionScene(render(size))
        .addCommand('acquire build', okReply('acquire build', held, metadata))
        .addCommand('waits', okReply('waits', { edges }, metadata))
        .output({ do: 'note', text: 'lost the lock docs: it was revoked (token 90)', tone: 'warn' });
      const text = await screen.text();
      expectGolden(`locks-${name}`, text);
      expect(text).to.include('✓ you hold build exclusively until `release build` or exit');
    });
  }

  it('shows help for key bindings and commands', async () => {
    const screen = sessionScene(render({ columns: 120, rows: 40 }));
    screen.store.dispatch({ kind: 'help', open: true });
    const text = await screen.text();
    expectGolden('help-120x40', text);
    expect(text).to.include('^R').and.include('search the command history').and.include('put a value into the queue');
    expect(screen.cursor).to.equal(null);
  });

  it("shows completions above the prompt, and the command's signature after the input", async () => {
    const candidates = ['n1', 'n2', 'n3'].map((text) => ({ text, help: 'node' }));
    const screen = sessionScene(render({ columns: 80, rows: 24 })).edit(
      { do: 'type', text: 'kill ' },
      { do: 'complete', completion: { from: 5, candidates } },
      { do: 'complete.next' },
    );
    const text = await screen.text();
    expectGolden('completion-80x24', text);
    expect(text)
      .to.include('▸ n1')
      .and.match(/› kill n1 +kill node/);
    expect(screen.cursor).to.deep.equal({ row: 22, column: 11 });
  });

  it('reports injected faults in the header while it also reports a faulty replica', async () => {
    const differs = { index: 1000, nodes: ['n2'], majority: ['n1', 'n3'], tables: ['locks'] };
    const faults = [{ fault: 'fill', peer: null, way: null, ms: null, percent: null }] as const;
    const screen = render({ columns: 200, rows: 60 }).observe(
      ...healthyEvents(),
      statusEvent('n2', { c: groupState({ differs }), s0: groupState() }, { faults }),
    );
    const [header] = (await screen.text()).split('\n');
    expect(header).to.include('is faulty').and.include('1 node with faults');
  });

  it('shows a confirmation above the prompt', async () => {
    const question = { text: 'kill n1: no goodbye', line: 'kill n1 --yes', lines: [] };
    const screen = sessionScene(render({ columns: 80, rows: 24 })).showConfirmation({ ...question, purpose: 'run' });
    expectGolden('question-80x24', await screen.text());
  });

  it('shows the history search in place of the prompt', async () => {
    const screen = sessionScene(render({ columns: 60, rows: 20 })).edit(
      { do: 'load', history: ['enqueue(7)'] },
      { do: 'search.start' },
      { do: 'type', text: 'que' },
    );
    expect(await screen.text()).to.include('search "que" enqueue(7)');
  });

  it('keeps the cursor visible in a long input line', async () => {
    const screen = sessionScene(render({ columns: 60, rows: 20 })).edit({
      do: 'type',
      text: `enqueue("${'wide 宽 '.repeat(30)}")`,
    });
    await screen.text();
    expect(screen.cursor?.row).to.equal(18);
    expect(screen.cursor?.column).to.be.within(50, 58);
  });

  it('formats values, tables and help text in a human-readable way', async () => {
    const screen = render({ columns: 100, rows: 40 })
      .addCommand('read k', okReply('read k', { a: [1, 'two', null], b: { c: true }, d: Buffer.from('00ff', 'hex') }))
      .addCommand('read long', okReply('read long', 'word '.repeat(60).trim()))
      .addCommand(
        'status',
        okReply('status', {
          ...{ cluster: 'demo', quorum: { up: 1, needed: 1, of: 1 }, groups: [{ group: 'c', leader: 'n1' }] },
          ...{ nodes: [{ id: 'n1', since: 65_000, on: ['a', 'b'] }], warnings: ['n2 is down'] },
        }),
      )
      .addCommand(
        'help log',
        okReply('help log', { word: 'log', usage: 'log', text: 'log [n]\n\n  the newest entries' }, { node: null }),
      )
      .addCommand('size', okReply('size', 0))
      .addCommand('release x', okReply('release x', null));
    expectGolden('values-100x40', await screen.text());
  });

  it('shows the selected Raft group and node', async () => {
    const screen = sessionScene(render({ columns: 120, rows: 40 }));
    screen.store.dispatch({ kind: 'view', use: 'n2', focus: 'c' });
    expect(await screen.text())
      .to.match(/term 3 {2}commit 17 /)
      .and.match(/^│ n2› +│$/m);
  });

  it('shows how many lines are below the scroll position', async () => {
    const screen = sessionScene(render({ columns: 60, rows: 20 }));
    screen.store.dispatch({ kind: 'scroll', to: 2 });
    expect(await screen.text()).to.include('2 below, PgDn');
  });

  it('suggests --plain if the terminal is too small', async () => {
    const text = await sessionScene(render({ columns: 39, rows: 8 })).text();
    expect(text).to.include('too small').and.include('concord --plain');
  });

  it('shows READ ONLY in read-only mode', async () => {
    expect(await sessionScene(render({ columns: 120, rows: 40, readonly: true })).text()).to.include('READ ONLY');
  });

  for (const size of SCREEN_SIZES)
    it(`always shows active injected faults in the header, at ${size.columns}x${size.rows}`, async () => {
      const none = { peer: null, way: null, ms: null, percent: null };
      const faults = ['n1', 'n3'].map((peer) => ({ ...none, fault: 'partition', peer, way: 'both' }) as const);
      const replicas = { c: groupState({ term: 3 }), s0: groupState() };
      const screen = sessionScene(render(size)).observe(statusEvent('n2', replicas, { faults }));
      const headerRow = async () => (await screen.text()).split('\n')[0];
      expect(await headerRow()).to.match(size.columns > 50 ? /faults/ : /heal n2|faults/);
      if (size.rows > 12) expect(await screen.text()).to.match(/cut off from n1 n3/);
      screen.observe(downEvent('n2', 'connection closed'));
      expect(await headerRow()).to.match(size.columns > 50 ? /faults/ : /heal n2|faults/);
      // Faults that were reported by a killed process are no longer active.
      screen.setProcesses(localNode('n1'), localNode('n2', 'killed'), localNode('n3'));
      expect(await headerRow()).not.to.match(/faults|heal/);
    });

  for (const size of SCREEN_SIZES.slice(1, 3))
    it(`shows that a cut-off leader has entries that it cannot commit, at ${size.columns}x${size.rows}`, async () => {
      const none = { way: 'both', ms: null, percent: null } as const;
      const faults = ['n2', 'n3'].map((peer) => ({ ...none, fault: 'partition', peer }) as const);
      const s0 = leaderState('n1', { commit: 1100, last: 1102 });
      const screen = sessionScene(render(size)).observe(statusEvent('n1', { s0 }, { faults }));
      expect(await screen.text()).to.match(/n1 ✖ ISOLATED[\s\S]*2 uncommitted[\s\S]*cut off from n2 n3/);
    });

  it('logs the start and end of injected faults in the event log', async () => {
    const screen = sessionScene(render({ columns: 120, rows: 40 }));
    const fill = { fault: 'fill', peer: null, way: null, ms: null, percent: null } as const;
    for (const faults of [[fill], []])
      screen.observe({ kind: 'status', node: 'n2', whole: false, state: { faults } }).advance(1000);
    expect(await screen.text())
      .to.include('fault: n2 disk full')
      .and.include('all injected faults have ended');
  });

  it('shows the connection error if no node responds', async () => {
    const text = await render({ columns: 80, rows: 24 })
      .observe(downEvent('n1', 'ECONNREFUSED'), downEvent('n2', 'ECONNREFUSED'))
      .text();
    expect(text).to.include('NO RESPONSE from any node: ECONNREFUSED');
  });

  it('lists many nodes one per line, with a count of those that do not fit', async () => {
    const ids = Array.from({ length: 12 }, (_, nth) => `n${nth + 1}`);
    const screen = render({ columns: 120, rows: 40 });
    for (const id of ids) screen.observe(upEvent(id), statusEvent(id, { s0: groupState({ voters: ids, leader: '' }) }));
    expect(await screen.text())
      .to.include('n10')
      .and.include('and 2 more');
  });

  it('keeps control characters in external text from reaching the terminal or breaking a row', async () => {
    const injection = '\u001b[2J\u001b]0;x\u0007\u202eab\u0000c\r\n宽👩‍👩‍👧\u0301\ud800 '.repeat(9);
    for (const size of SCREEN_SIZES) {
      const screen = render({ ...size, title: injection });
      screen.observe(...healthyEvents(), downEvent('n3', injection), upEvent(injection));
      screen.setProcesses({ ...localNode('n2', 'failed'), reason: injection });
      screen.addCommand(
        injection,
        okReply(
          injection,
          { [injection]: injection, list: [{ [injection]: injection }, { b: Buffer.from(injection) }] },
          { node: injection, group: injection },
        ),
      );
      screen
        .addCommand(injection, errorReply(injection, 'INTERNAL', injection))
        .output({ do: 'note', text: injection, tone: 'warn' });
      screen.edit(
        { do: 'type', text: injection },
        {
          do: 'complete',
          completion: {
            from: 0,
            candidates: [
              { text: injection, help: injection },
              { text: 'b', help: '' },
            ],
          },
        },
      );
      await screen.text();
    }
  });

  it('fills exactly the available rows at any size', async () => {
    const size = fc.record({ columns: fc.integer({ min: 1, max: 220 }), rows: fc.integer({ min: 1, max: 70 }) });
    await fc.assert(
      fc.property(size, async ({ columns, rows }) => {
        const screen = new RenderedScreen({ columns, rows });
        failoverScene(screen);
        const text = await screen.text();
        if (columns >= 40 && rows >= 8) expect(text.split('\n')).to.have.lengthOf(rows);
        const position = cursorPosition(screen.store.get(), '', createTheme({ ascii: false, colour: true }));
        if (position) {
          expect(position.row).to.be.within(0, rows - 1);
          expect(position.column).to.be.within(0, columns - 1);
        }
        screen.close();
      }),
      { numRuns: 60 },
    );
  });

  it('changes only a few rows when the commit index advances', async () => {
    const screen = sessionScene(render({ columns: 120, rows: 40 }));
    const before = (await screen.colouredFrame()).split('\n');
    screen.observe(...healthyEvents(1101));
    const after = (await screen.colouredFrame()).split('\n');
    const changed = after.filter((line, row) => line !== before[row]);
    expect(changed.length).to.be.within(1, 6);
  });
});
