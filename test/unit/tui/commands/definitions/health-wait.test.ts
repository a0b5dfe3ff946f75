/** Tests the flags `--safe` and `--wait` of `health`. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { NodeState } from '../../../../../protocol/schema/node-state.js';
import { executeLine } from '../../../../../tui/commands/runtime/execute.js';
import {
  createCommandContext,
  FakeCluster,
  groupState,
  nodeState,
  type RecordedRequest,
  runForErrorCode,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const HEALTHY = { healthy: true, problems: [] };

function contextWith(stateOf: (id: string) => Partial<NodeState> | ConcordError) {
  const status = ({ options }: RecordedRequest) => {
    const id = options?.node ?? '';
    const state = stateOf(id);
    return state instanceof ConcordError ? state : nodeState(id, state);
  };
  return createCommandContext(new FakeCluster({ status }));
}

/** All nodes are up, but the shard has not yet moved from n1 to the others. */
function withOneReplica(id: string): Partial<NodeState> {
  const { c = groupState() } = nodeState(id).groups;
  return { groups: id === 'n1' ? { c, s0: groupState({ role: 'leader', voters: ['n1'] }) } : { c } };
}

describe('health --safe and --wait', () => {
  it('passes if the cluster survives a node failure', async () => {
    const context = contextWith(() => ({}));
    expect(await runForResult(context, 'health --safe --wait 1h')).to.deep.equal(HEALTHY);
  });

  it('fails a healthy cluster that has too few replicas only with --safe', async () => {
    const context = contextWith(withOneReplica);
    expect(await runForResult(context, 'health')).to.deep.equal(HEALTHY);
    expect(await runLine(context, 'health --safe --wait 10ms')).to.deep.include({
      unwell: true,
      result: { healthy: false, problems: ['the cluster would not survive a node failure: see `status`'] },
    });
  });

  for (const [title, first] of [
    ['is not safe', withOneReplica],
    ['awaits the clients of a restarted node', () => ({ awaited_clients: 2 })],
    ['does not respond', () => new ConcordError('UNREACHABLE')],
  ] as const)
    it(`repeats the check if the cluster ${title} at first`, async () => {
      let requests = 0;
      const context = contextWith((id) => (++requests <= 3 ? first(id) : {}));
      expect(await runForResult(context, 'health --safe --wait 200ms')).to.deep.equal(HEALTHY);
      expect(requests).to.equal(6);
    });

  it('fails with UNREACHABLE if no node responds until the wait ends', async () => {
    const context = createCommandContext(new ConcordError('UNREACHABLE'));
    expect(await runForErrorCode(context, 'health --wait 10ms')).to.equal('UNREACHABLE');
  });

  it('does not wait if the user lacks the permission', async () => {
    const context = contextWith(() => new ConcordError('FORBIDDEN'));
    expect(await runForErrorCode(context, 'health --wait 1h')).to.equal('FORBIDDEN');
  });

  it('stops waiting if it is cancelled', async () => {
    const controller = new AbortController();
    const context = { ...contextWith(withOneReplica), onProgress: () => controller.abort() };
    const { error } = await executeLine('health --safe --wait 1h', context, controller.signal);
    expect(error?.code).to.equal('CANCELLED');
  });
});
