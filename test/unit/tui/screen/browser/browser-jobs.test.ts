/** Tests the browser's job actions and details while other clients change the jobs of a fake cluster. */

import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import { BrowserLoader } from '../../../../../tui/screen/browser-loader.js';
import type { ScreenStore } from '../../../../../tui/screen/command-runner.js';
import { toBrowserAction } from '../../../../../tui/screen/state/browser-input.js';
import { reduceScreen } from '../../../../../tui/screen/state/reducer.js';
import { ReducerStore } from '../../../../../tui/screen/state/store.js';
import { BrowserDriver } from '../../../../support/tui/browser-driver.js';
import {
  FakeCluster,
  jobPage,
  jobResponse,
  type PresetResponses,
  type RecordedRequest,
} from '../../../../support/tui/command-fakes.js';
import { FakeClock } from '../../../../support/tui/fake-clock.js';

/** Opens the queue `mail`, whose jobs have the IDs from 1 and the given states. A test can change `jobs` at any time. */
async function browse(states: readonly string[], attributes = {}, responses: PresetResponses = {}) {
  const jobs = new Map(states.map((state, i) => [i + 1, state]));
  const numberAt = ({ argument }: RecordedRequest, index: number) => (argument as number[])[index] ?? 0;
  const cluster = new FakeCluster({
    'queue.jobs': ({ argument }: RecordedRequest) => {
      const { state: listed, cursor = [] } = fromPairs(argument as ArgumentOf<'queue.jobs'>);
      const remaining = [...jobs].filter(([id]) => listed !== 'completed' && id > (cursor.at(-1) ?? 0));
      return jobPage(remaining.map(([id, state]) => ({ id, state })));
    },
    'queue.find': [0, 0, 0, 0, 0, 0, [1_000_000, 5, 30_000, 300_000, false], 0, 0],
    'queue.settings': [],
    'queue.throttling': [0, 0],
    'queue.retry': 'blocked',
    'queue.discard': 'dead',
    'queue.reschedule': null,
    'queue.logs': [
      ['lines', []],
      ['total', 0],
    ],
    'queue.why': [['ready', 0]],
    'queue.get': (request: RecordedRequest) => {
      const state = jobs.get(numberAt(request, 0));
      return state === undefined ? null : jobResponse(numberAt(request, 0), state, attributes);
    },
    ...responses,
  });
  const driver = new BrowserDriver([]).resize(160, 40);
  const clock = new FakeClock();
  const store: ScreenStore = new ReducerStore(driver.state, reduceScreen, clock);
  new BrowserLoader(async () => cluster, store, clock);
  /** Presses the keys without a pause, and returns the screen once all requests have ended. */
  const press = async (...keys: string[]) => {
    for (const key of keys) {
      const event = key.length === 1 ? ({ kind: 'text', text: key } as const) : ({ kind: 'key', name: key } as const);
      const action = toBrowserAction(store.get().browser, event, () => ({ page: 1, max: 0 }));
      if (action !== null) store.dispatch({ kind: 'browser', action });
    }
    store.dispatch({ kind: 'tick' });
    if (keys.includes('y')) clock.advance(500);
    await new Promise(setImmediate);
    driver.state = store.get();
    return driver.text;
  };
  const refresh = () => {
    clock.advance(1000);
    return press();
  };
  const idsSentWith = (operation: string) =>
    cluster.requests.filter(({ name }) => name === operation).map((request) => numberAt(request, 0));
  await press();
  return { jobs, press, refresh, idsSentWith };
}

describe('jobs in the browser', () => {
  const CHILD = { parent: { queue: 'ship', id: 9, onDead: 'fail' } };

  it('cancels the confirmation of a removal if the state of the job changes', async () => {
    const { jobs, press, refresh, idsSentWith } = await browse(['dead']);
    await press('x');
    jobs.set(1, 'ready');
    expect(await refresh()).to.contain('job 1 of queue mail was not removed: it is now ready');
    await press('y');
    expect(idsSentWith('queue.discard')).to.eql([]);
  });

  it('checks the state again immediately before a removal', async () => {
    const { jobs, press, idsSentWith } = await browse(['dead', 'dead']);
    await press('x');
    jobs.set(1, 'ready');
    expect(await press('y')).to.contain('was not removed: it is now ready');
    await press('down', 'x', 'y');
    expect(idsSentWith('queue.discard')).to.eql([2]);
  });

  it('warns that a removal aborts a handler or fails a parent', async () => {
    expect(await (await browse(['taken'])).press('x')).to.contain('handler is aborted');
    expect(await (await browse(['ready'], CHILD)).press('x')).to.contain('fails its parent, job 9 of queue ship');
    const ignored = { parent: { ...CHILD.parent, onDead: 'ignore' } };
    expect(await (await browse(['ready'], ignored)).press('x')).not.to.match(/parent|handler/);
  });

  it('asks again if a removal was confirmed before its warning appeared', async () => {
    const { press, idsSentWith } = await browse(['ready'], CHILD);
    expect(await press('x', 'y')).to.contain('fails its parent');
    expect(idsSentWith('queue.discard')).to.eql([]);
    await press('y');
    expect(idsSentWith('queue.discard')).to.eql([1]);
  });

  it('acts on the neighbour of a job that left the list only after the user has selected it', async () => {
    const { jobs, press, refresh, idsSentWith } = await browse(['dead', 'dead', 'dead']);
    jobs.delete(1);
    expect(await refresh()).to.contain('job 1 left this list');
    expect(await press('r', 'r')).to.contain('job 1 left this list');
    expect(idsSentWith('queue.retry')).to.eql([]);
    await press('down', 'r', 'y');
    expect(idsSentWith('queue.retry')).to.eql([2]);
  });

  it('changes no job if the user types words', async () => {
    for (const word of [
      'help',
      'retry',
      'history',
      'copy',
      'proxy',
      'python',
      'xyz',
      'ryan',
      'Pyramid',
      'r',
      'p',
      'purge mail --yes',
    ])
      for (const state of ['dead', 'delayed']) {
        const { press, refresh, idsSentWith } = await browse([state]);
        await press(...word, 'enter');
        await refresh();
        expect(
          ['queue.retry', 'queue.reschedule', 'queue.discard', 'queue.configure'].flatMap(idsSentWith),
          word,
        ).to.eql([]);
      }
  });

  it('accepts keys again after Esc has ended typed text', async () => {
    const { press } = await browse(['delayed']);
    expect(await press(...'help')).to.contain('Typed text is ignored');
    expect(await press('escape', 'p', 'y')).to.contain('promoted job 1');
  });

  it('counts and changes only the marked jobs whose state allows the action', async () => {
    const { press, idsSentWith } = await browse(['dead', 'ready', 'dead', 'dead']);
    expect(await press(...'mmmr')).to.contain('retry 2 jobs of queue mail?');
    await press('y');
    expect(idsSentWith('queue.retry')).to.eql([1, 3]);
  });

  it('continues after a marked job that has changed, but stops at any other error', async () => {
    for (const [code, ids] of [
      ['WRONG_STATE', [1, 2]],
      ['FORBIDDEN', [1]],
    ] as const) {
      const { press, idsSentWith } = await browse(['dead', 'dead'], {}, { 'queue.retry': new ConcordError(code) });
      expect(await press(...'Mry'))
        .to.contain('retried 0 of 2 jobs')
        .and.contain(code);
      expect(idsSentWith('queue.retry')).to.eql(ids);
    }
  });

  it('removes none of the marked jobs if one has changed its state', async () => {
    const { jobs, press, idsSentWith } = await browse(['dead', 'dead']);
    await press('M', 'x');
    jobs.set(2, 'taken');
    expect(await press('y')).to.contain('job 2 of queue mail was not removed: it is now taken');
    expect(idsSentWith('queue.discard')).to.eql([]);
  });

  it('recommends a retention only for a queue that has none', async () => {
    for (const name of ['max_deliver', 'keep_ms', 'keep_completed', 'keep_completed_ms']) {
      const { press } = await browse([], {}, { 'queue.settings': [[name, 1000]] });
      const text = await press('left');
      expect(text).to.contain('No completed job is retained.');
      expect(text.includes('set keep=1h'), name).to.equal(name === 'max_deliver');
    }
  });

  it('reports the state of a retried job', async () => {
    expect(await (await browse(['dead'])).press('r', 'y')).to.contain('retried job 1 of queue mail: it is blocked');
  });

  it("lists the first children in a parent's details", async () => {
    const responses = { 'queue.children': [70, [['charge', 4, 'dead', null, 'declined']]] };
    const { press } = await browse(['blocked'], { children: { total: 70, pending: 1 } }, responses);
    expect(await press('enter')).to.match(/Children \(first 1 of 70\).*charge +4 +dead +declined/s);
  });

  it('shows that the open queue is paused', async () => {
    expect(await (await browse([])).press()).not.to.contain('paused');
    expect(await (await browse([], {}, { 'queue.settings': [['paused', true]] })).press()).to.contain('mail  paused');
    expect(await (await browse([], {}, { 'queue.throttling': [30_000, 0] })).press()).to.contain('paused for 30s');
  });
});
