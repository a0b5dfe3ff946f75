/** Tests that the CLI attaches to the next supervisor when its current supervisor exits. */
import { expect } from 'chai';
import { ConcordError } from '../../../../protocol/errors.js';
import { ReconnectingSupervisor } from '../../../../tui/supervisor/reconnecting-supervisor.js';
import type { AttachedSupervisor, LocalNode, NodeAction } from '../../../../tui/supervisor/types.js';

/** A fake supervisor of one node, which a test can kill. */
class FakeSupervisor implements AttachedSupervisor {
  readonly cluster = 'local';
  isDisconnected = false;
  isDetached = false;
  readonly isLastAttached = true;
  nodes: readonly LocalNode[];
  readonly #listeners = new Set<(nodes: readonly LocalNode[]) => void>();

  constructor(pid: number) {
    this.nodes = [{ id: 'n1', address: '127.0.0.1:1', data: '/n1', state: 'running', pid, reason: '' }];
  }

  async control(verb: NodeAction, node: string): Promise<LocalNode> {
    if (this.isDisconnected) throw new ConcordError('NO_KEEPER');
    return { ...(this.nodes[0] as LocalNode), id: node, reason: verb };
  }
  add = (node: string) => this.control('start', node);
  forget = (node: string) => this.control('stop', node);

  watch(listener: (nodes: readonly LocalNode[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async detach(): Promise<void> {
    this.isDetached = true;
  }

  die(): void {
    this.isDisconnected = true;
    this.nodes = this.nodes.map((node) => ({ ...node, state: 'stopped', pid: null }));
    for (const listener of this.#listeners) listener(this.nodes);
  }
}

describe('CLI after its supervisor exits', () => {
  const failIfStarted = async () => {
    throw new Error('unexpected attempt to start a supervisor');
  };

  it('attaches to the next supervisor automatically and reports its nodes', async () => {
    const [first, second] = [new FakeSupervisor(1), new FakeSupervisor(2)];
    let successor: FakeSupervisor | null = null;
    const supervisor = new ReconnectingSupervisor(
      first,
      { findRunning: async () => successor, findOrStart: failIfStarted },
      1,
    );
    const pids: (number | null)[] = [];
    const seen = new Promise<void>((resolve) => {
      supervisor.watch(([node]) => {
        pids.push(node?.pid ?? null);
        if (node?.pid === 2) resolve();
      });
    });
    first.die();
    successor = second;
    await seen;
    expect(pids).to.deep.equal([null, 2]);
    expect(await supervisor.control('kill', 'n1')).to.include({ pid: 2, reason: 'kill' });
    await supervisor.detach();
    expect(second.isDetached).to.equal(true);
  });

  it('starts a new supervisor for the `start` command, but not for other commands', async () => {
    const [first, second] = [new FakeSupervisor(1), new FakeSupervisor(2)];
    const supervisor = new ReconnectingSupervisor(first, {
      findRunning: async () => null,
      findOrStart: async () => second,
    });
    first.die();
    const rejection = await supervisor.control('kill', 'n1').catch((error: unknown) => error);
    expect(rejection).to.have.property('code', 'NO_KEEPER');
    expect(await supervisor.control('start', 'n1')).to.include({ pid: 2, reason: 'start' });
  });
});
