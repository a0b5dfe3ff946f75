/** Tests the browser within the TUI: opening and closing it, its refreshes, and errors from the cluster. */

import { expect } from 'chai';
import type { Queue } from '../../../../../protocol/client/index.js';
import { RemoteQueueAdmin } from '../../../../../protocol/client/queues/queue-admin.js';
import type { Cluster } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { BrowserLoader } from '../../../../../tui/screen/browser-loader.js';
import type { ScreenStore } from '../../../../../tui/screen/command-runner.js';
import { type InputDependencies, InputHandler } from '../../../../../tui/screen/input-handler.js';
import { reduceScreen } from '../../../../../tui/screen/state/reducer.js';
import type { ScreenState } from '../../../../../tui/screen/state/screen-state.js';
import { ReducerStore } from '../../../../../tui/screen/state/store.js';
import { TtyKeyReader } from '../../../../../tui/terminal/key-reader.js';
import { stubConnection } from '../../../../support/protocol/stub-connection.js';
import { stub } from '../../../../support/stub.js';
import { BrowserDriver, deadJob } from '../../../../support/tui/browser-driver.js';
import { FakeClock } from '../../../../support/tui/fake-clock.js';

const [BROWSE, F5, F9] = ['\u0007', '\u001b[15~', '\u001b[20~'];

/** Starts with the browser open at one dead letter, on a cluster that fails every request with `error`. */
async function createScreen(error: ConcordError, change = (state: ScreenState) => state, isReplay = false) {
  const requests: string[] = [];
  const fail = (name: string) => async () => {
    requests.push(name);
    throw error;
  };
  const admin = new RemoteQueueAdmin(stubConnection(fail('read')), () => ({ group: 's0', name: 'mail' }));
  const queue = <Job, Result>() =>
    Object.assign(admin, {
      counts: fail('counts'),
      settings: fail('settings'),
      throttling: fail('throttling'),
      why: fail('why'),
      retry: fail('retry'),
    }) as Partial<Queue<Job, Result>> as Queue<Job, Result>;
  const cluster = async () => stub<Cluster>({ groups: [], queue });
  const clock = new FakeClock();
  const initial = change((await new BrowserDriver([deadJob(7)]).refresh()).state);
  const store: ScreenStore = new ReducerStore(initial, reduceScreen, clock);
  new BrowserLoader(cluster, store, clock);
  const context = stub<InputDependencies['context']>({
    recording: stub({ endTime: 0 }),
    isReplay: isReplay || undefined,
    cluster: isReplay ? undefined : cluster,
  });
  const input = new InputHandler(stub({ context, store, runner: stub({ onInput: () => {} }) }));
  const type = async (text: string) => {
    input.onKeys(new TtyKeyReader().push(Buffer.from(text)));
    store.dispatch({ kind: 'tick' });
    await new Promise(setImmediate);
    return store.get();
  };
  return { requests, clock, type };
}

const notesOf = ({ output }: ScreenState) => output.map((entry) => (entry.form === 'note' ? entry.text : '')).join();

describe('the browser within the TUI', () => {
  const forbidden = new ConcordError('FORBIDDEN', 'user ada cannot read queue mail');

  it('shows why a read failed, retries every second, and stops reading once it is closed', async () => {
    const { requests, clock, type } = await createScreen(forbidden);
    const countReadsAfter = async (ms: number) => {
      clock.advance(ms);
      await type('');
      return requests.filter((name) => name === 'read').length;
    };
    expect((await type('')).browser.problem).to.match(/^FORBIDDEN: user ada cannot read queue mail\. Ask an operator/);
    expect([await countReadsAfter(999), await countReadsAfter(1)]).to.eql([1, 2]);
    await type('q');
    expect(await countReadsAfter(5000)).to.equal(2);
  });

  it('states whether a failed action can have taken effect, in the browser and in the output', async () => {
    const timeout = new ConcordError('TIMEOUT', 'no response', { definite: false });
    for (const [error, text] of [
      [forbidden, 'job 7 of queue mail was not retried. FORBIDDEN'],
      [timeout, 'job 7 of queue mail may or may not have been retried. TIMEOUT'],
    ] as const) {
      const { requests, clock, type } = await createScreen(error);
      await type('ry');
      clock.advance(500);
      const state = await type('');
      expect(state.browser.notice?.text).to.contain(text);
      expect(notesOf(state)).to.contain(text);
      expect(requests.filter((name) => name === 'retry')).to.have.length(1);
    }
  });

  it('takes a typed yes or no and its Enter as one answer', async () => {
    for (const [answer, retries] of [
      ['yes', 1],
      ['no', 0],
    ] as const) {
      const { requests, clock, type } = await createScreen(forbidden);
      for (const key of `r${answer}`) expect((await type(key)).browser.isIgnoringText, key).to.equal(false);
      expect((await type('\r')).browser.opened).to.equal(null);
      clock.advance(500);
      await type('');
      expect(requests.filter((name) => name === 'retry')).to.have.length(retries);
    }
  });

  it('sends no action in read-only mode, even if the state requests one', async () => {
    const { requests, clock, type } = await createScreen(forbidden, (state) => {
      const requested = {
        address: state.browser.list.address,
        targets: [deadJob(7)],
        action: 'retry',
        phase: 'confirmed',
      } as const;
      return { ...state, readonly: true, browser: { ...state.browser, requested } };
    });
    await type('');
    clock.advance(500);
    expect((await type('')).browser.notice?.text).to.contain('NOT_ALLOWED');
    expect(requests).not.to.include('retry');
  });

  it('leaves a half-typed command unchanged, and reopens where it was closed', async () => {
    const { type } = await createScreen(forbidden);
    const state = await type(`${BROWSE}size ${BROWSE}abc\u0015\u007f${BROWSE}mail${BROWSE}`);
    expect(state.editor.line.text).to.equal('size mail');
    expect(state.browser).to.nested.include({ isOpen: true, 'list.address.queue': 'mail' });
  });

  it("gives way to a panel's key, and opens at the list of the open panel", async () => {
    const { type } = await createScreen(forbidden);
    expect(await type(F5)).to.nested.include({ open: 'cache', 'browser.isOpen': false });
    expect(await type(BROWSE)).to.nested.include({ open: null, 'browser.list.address.collection': 'keys' });
  });

  it('closes for a rewind, and explains why it does not open in a rewind or a replay', async () => {
    const rewound = await (await createScreen(forbidden)).type(F9 + BROWSE);
    const replayed = await (await createScreen(forbidden, undefined, true)).type(`q${BROWSE}`);
    expect([rewound.browser.isOpen, replayed.browser.isOpen]).to.eql([false, false]);
    expect(notesOf(rewound)).to.contain('cannot show the past');
    expect(notesOf(replayed)).to.contain('needs a live cluster');
  });
});
