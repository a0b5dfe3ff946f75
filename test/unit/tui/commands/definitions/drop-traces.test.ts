/** Tests the step of `compact --purge` that removes the names of deleted keys and released locks. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import {
  createCommandContext,
  FakeCluster,
  type PresetResponses,
  type RecordedRequest,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const SIZES = { store: 1, files: 0 };
const GROUPS = ['c', 's0', 's1'];
const DONE = { step: 'done', progress: 1, before: SIZES, after: SIZES, error: null, erases: true };

async function purge(responses: PresetResponses) {
  const presets = { cache: {}, compact: DONE, prune_tokens: GROUPS, 'watch.trim': null, 'line.recall_absent': null };
  const cluster = Object.assign(new FakeCluster({ ...presets, ...responses }), { groups: GROUPS });
  const reply = await runLine(createCommandContext(cluster), 'compact --purge --yes --timeout 50ms');
  return { cluster, reply, requestsOf: (name: string) => cluster.requests.filter((request) => request.name === name) };
}

describe('`compact --purge` before it compacts the nodes', () => {
  it('follows the cursors of each shard', async () => {
    const nextPage = ({ argument }: RecordedRequest) => (String(argument) === '' ? 'k' : null);
    const { cluster, reply, requestsOf } = await purge({ 'line.recall_absent': nextPage });
    const pages = requestsOf('line.recall_absent').map(
      ({ argument, options }) => `${cluster.groupOf(Object(options).key)} ${argument}`,
    );
    expect(pages).to.have.members(['s0 ', 's0 k', 's1 ', 's1 k']);
    expect([reply.error, reply.unwell]).to.deep.equal([null, undefined]);
  });

  it('sends each node how long the earlier nodes have taken', async () => {
    const { requestsOf } = await purge({ compact: { step: 'copying', progress: 0 }, compaction: DONE });
    const [first, second, third] = requestsOf('compact').map(({ argument }) => Object(argument).waited_ms);
    expect([first < second, second < third]).to.deep.equal([true, true]);
  });

  for (const [condition, prune_tokens, cause] of [
    ['no leader prunes a Raft group', ['c', 's0'], 'fencing tokens of s1'],
    ['a node has an earlier release', new ConcordError('UNKNOWN_COMMAND'), 'upgrade all nodes'],
  ] as const)
    it(`fails if ${condition}, but still compacts`, async () => {
      const { reply, requestsOf } = await purge({ prune_tokens });
      expect([reply.unwell, requestsOf('compact').length]).to.deep.equal([true, 3]);
      expect(reply.notes?.join()).to.include(cause);
    });
});
