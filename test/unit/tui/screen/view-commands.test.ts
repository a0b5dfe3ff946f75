/** Tests the typed commands that change what the TUI displays, and the output of a running batch. */
import { expect } from 'chai';
import { complete, NO_COMPLETION_NAMES } from '../../../../tui/commands/parser/index.js';
import { executeLine } from '../../../../tui/commands/runtime/execute.js';
import { ClusterView } from '../../../../tui/screen/cluster-view.js';
import { createReplayContext } from '../../../../tui/screen/replay-context.js';
import type { ScreenContext } from '../../../../tui/screen/screen-context.js';
import { KEY_BINDINGS } from '../../../../tui/screen/state/key-bindings.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import { checkCommand } from '../../../../tui/tools/batch/plain-batch.js';
import { createCommandContext, FakeCluster } from '../../../support/tui/command-fakes.js';
import { healthyScreen } from '../../../support/tui/headless-screen.js';

const theme = createTheme({ ascii: false, colour: false });

/** Opens a live view without a cluster, in which `dequeue` never ends, or else a replay. */
function openView(isReplay = false) {
  const { isReplay: _, ...replay } = createReplayContext(healthyScreen().recording, false);
  const live: ScreenContext = {
    ...replay,
    cluster: () => new Promise(() => {}),
    execute: (line, ...rest) => (line === 'dequeue' ? new Promise(() => {}) : replay.execute(line, ...rest)),
  };
  const ignore = () => {};
  const host = { theme, quit: ignore, repaint: ignore, suspend: ignore, copy: () => true, show: ignore };
  const view = new ClusterView(isReplay ? { ...replay, isReplay } : live, host);
  const press = (name: string) => view.input.onKeys([{ kind: 'key', name }]);
  const type = async (text: string) => {
    view.input.onKeys([{ kind: 'text', text }]);
    press('enter');
    await new Promise(setImmediate);
    return view.store.get();
  };
  const errorOf = async (text: string) => {
    const entry = (await type(text)).output.at(-1);
    return entry?.form === 'done' ? `${entry.reply.error?.message} ${entry.reply.error?.hint}` : '';
  };
  return { store: view.store, press, type, errorOf };
}

describe('view commands', () => {
  for (const { keys, command } of KEY_BINDINGS.filter((binding) => binding.command !== ''))
    it(`gives \`${command}\` the effect of ${keys[0]}, even while another command runs`, async () => {
      const [typed, pressed] = [openView(), openView()];
      const visible = ({ store }: typeof typed) => [
        store.get().open,
        store.get().past !== null,
        store.get().browser.isOpen,
      ];
      const before = visible(typed);
      await typed.type('dequeue');
      await typed.type(command);
      pressed.press(keys[0] ?? '');
      expect(visible(typed)).to.deep.equal(visible(pressed)).and.not.deep.equal(before);
    });

  it('closes the panel with `panel`, and ends a rewind with `rewind`', async () => {
    const { type } = openView();
    for (const line of ['panel raft', 'rewind', 'panel']) await type(line);
    expect(await type('rewind')).to.deep.include({ open: null, past: null, output: [] });
  });

  it('keeps a running command when it clears the output', async () => {
    const { type } = openView();
    for (const line of ['help', 'dequeue']) await type(line);
    expect((await type('clear')).output.map(({ form }) => form)).to.deep.equal(['running']);
  });

  it('opens the messages panel only if the simulator has reported messages', async () => {
    const { store, press, type, errorOf } = openView();
    press('f10');
    expect(store.get().open).to.equal(null);
    expect(await errorOf('panel messages')).to.include('unknown panel "messages"; the panels are raft, queues');
    store.dispatch({ kind: 'message', from: 'n1', to: 'n2', text: 'append', ms: 1 });
    expect((await type('panel messages')).open).to.equal('messages');
  });

  it('names the command that opens a panel if only its name is typed', async () => {
    for (const name of ['raft', 'events']) expect(await openView().errorOf(name)).to.include(`\`panel ${name}\``);
  });

  it('opens panels and node panes in a replay, and explains why log files and drills are unavailable', async () => {
    const { type, errorOf } = openView(true);
    expect((await type('panel events')).open).to.equal('events');
    expect(await type('tail leader --all')).to.deep.include({
      open: 'logs',
      logs: { node: 'n1', content: 'all', lines: [] },
    });
    expect(await errorOf('tail n7')).to.include('unknown node n7; the nodes are n1, n2, n3');
    expect(await errorOf('tail --raw')).to.include('needs a cluster');
    expect(await errorOf('drill leader-killed')).to.include('does not work in a replay');
  });

  it('completes the names of panels and of included drills', () => {
    const candidates = (line: string) =>
      complete(line, line.length, NO_COMPLETION_NAMES).candidates.map(({ text }) => text);
    expect(candidates('panel r')).to.deep.equal(['raft']);
    expect(candidates('drill leader-k')).to.deep.equal(['leader-killed']);
  });

  it('rejects the commands of the screen in line mode and in a batch file', async () => {
    const context = createCommandContext(new FakeCluster());
    for (const line of ['panel raft', 'rewind', 'browse', 'clear', 'drill disk-full', 'run a.yaml']) {
      const { error } = await executeLine(line, context, new AbortController().signal);
      expect(error?.message, line).to.include('works only at the prompt of the TUI');
      expect(checkCommand(line), line).to.include({ code: 'USAGE' });
    }
  });
});

describe('output of a running batch', () => {
  it('goes above the running command, and does not scroll an open panel', async () => {
    const { store, type } = openView();
    await type('dequeue');
    store.dispatch({ kind: 'scroll', to: 3 });
    store.dispatch({ kind: 'output', change: { do: 'note', text: 'step', tone: 'good', isStep: true } });
    expect([store.get().scroll, ...store.get().output.map(({ form }) => form)]).to.deep.equal([3, 'note', 'running']);
  });
});
