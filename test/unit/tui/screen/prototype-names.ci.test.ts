/**
 * Tests that names such as `constructor` and `__proto__` work like any other in node status, the TUI and recordings.
 */
import { expect } from 'chai';
import { buildMetricTable } from '../../../../tui/commands/definitions/cluster/metric-table.js';
import { MergedLogView } from '../../../../tui/health/log-view.js';
import type { Recording } from '../../../../tui/screen/recording/recording.js';
import { decodeRecording, encodeRecording } from '../../../../tui/screen/recording/recording-file.js';
import { selectQueues } from '../../../../tui/screen/state/queue-rows.js';
import { tableRows } from '../../../../tui/screen/view/table.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import { getReplyField } from '../../../../tui/tools/batch/reply-fields.js';
import { buildFrame } from '../../../../tui/tools/dashboard/dashboard.js';
import { SimulatedCluster } from '../../../simulation/cluster/cluster.js';
import { TuiRecorder } from '../../../simulation/cluster/tui-recorder.js';
import { waitForLeader } from '../../../simulation/scenarios/scenario-helpers.js';
import { okReply } from '../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../support/tui/rendered-screen.js';

const PROTOTYPE_NAMES = ['__proto__', 'constructor', 'hasOwnProperty', 'toString', 'valueOf'];
const PROTOTYPE_NODE_IDS = ['constructor', 'toString', 'valueOf'];
const THEME = createTheme({ ascii: false, colour: false });

/**
 * Records a cluster in which one node fails and restarts, with a client, a queue and a lock for each of
 * `PROTOTYPE_NAMES`.
 */
async function recordCluster(): Promise<Recording> {
  const cluster = new SimulatedCluster(1, { nodeIds: PROTOTYPE_NODE_IDS });
  const recorder = new TuiRecorder(cluster);
  cluster.start(...PROTOTYPE_NODE_IDS);
  const leader = await waitForLeader(cluster);
  cluster.kill(leader);
  await waitForLeader(cluster, 's0', leader);
  cluster.start(leader);
  for (const name of PROTOTYPE_NAMES) {
    const client = await cluster.result(cluster.client(name));
    await cluster.result(client.lock(name).acquire());
    await cluster.result(client.queue(name).produceMany([1, 2]));
  }
  await cluster.advance(1500);
  const client = await cluster.result(cluster.client('worker'));
  for (const name of PROTOTYPE_NAMES) {
    const [message] = await cluster.result(client.queue(name).consume());
    await cluster.result(Promise.resolve(message?.reject()));
  }
  await cluster.advance(1500);
  return decodeRecording(encodeRecording(recorder.toRecording('names')), 'names.recording');
}

describe('resources named like Object.prototype members', () => {
  let recording: Recording;

  before(async () => {
    recording = await recordCluster();
  });

  it('keeps the samples and events of such queues when a recording is saved and reloaded', () => {
    const state = recording.stateAt(recording.endTime);
    expect(Object.keys(state.queues)).to.have.members(PROTOTYPE_NAMES);
    expect(selectQueues(state).map(({ name, ready, dead }) => [name, ready, dead])).to.have.deep.members(
      PROTOTYPE_NAMES.map((name) => [name, 1, 1]),
    );
    const feed = state.feed.map(({ text }) => text).join('\n');
    for (const name of PROTOTYPE_NAMES) expect(feed).to.include(`dead ${name}`);
  });

  it('shows such queues, locks and lock holders in the TUI', async () => {
    const screen = new RenderedScreen({ columns: 200, rows: 60 });
    try {
      for (const { action } of recording.actions()) if (action.kind !== 'message') screen.store.dispatch(action);
      const text = await screen.text();
      for (const name of PROTOTYPE_NAMES) {
        expect(text, 'queue').to.match(new RegExp(`${name} +1 `));
        expect(text, 'lock and holder').to.match(new RegExp(`${name} +exclusive +${name}`));
      }
      expect(text).not.to.match(/undefined|NaN|native code/);
    } finally {
      screen.close();
    }
  });

  it('shows a healthy dashboard row for each such node', () => {
    const measurements = { commits: new Map(), latencies: new Map(), messagesByShard: [], logs: new MergedLogView() };
    const { title, nodes } = buildFrame(recording.stateAt(recording.endTime), THEME, measurements);
    expect(title).to.include(' AVAILABLE');
    expect(nodes.rows.map(([id]) => id)).to.deep.equal(PROTOTYPE_NODE_IDS);
  });

  it('leaves a table cell empty if only another row has a key named constructor', () => {
    const rows = tableRows([{ id: 1, constructor: 'x' }, { id: 2 }], 80, THEME);
    expect(rows[2]?.map(({ text }) => text.trim())).to.deep.equal(['2', '-']);
  });

  it("resolves a batch file's field path to the right row if another row has a key named toString", () => {
    const result = [{ body: { toString: 1 } }, { body: 'b', id: 2 }];
    expect(getReplyField(okReply('peek', result), 'result.b.id')).to.equal(2);
  });
});

describe('the metrics table', () => {
  it('keeps the `metric` column intact if a node is also named "metric"', () => {
    const rows = buildMetricTable([{ node: 'metric', name: 'other', labels: {}, value: 1 }]);
    expect(rows).to.deep.equal([{ metric: 'other', 'node metric': '1' }]);
  });
});
