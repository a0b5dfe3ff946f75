/** Tests adding and removing real nodes with CLI commands, with a restart of the whole cluster in between. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { connect } from '../../protocol/client/index.js';
import type { Cluster } from '../../protocol/client/types.js';
import { executeLine } from '../../tui/commands/runtime/execute.js';
import type { CommandContext } from '../../tui/connection/command-call.js';
import { OwnLocks } from '../../tui/connection/own-locks.js';
import { TargetSelection } from '../../tui/connection/selection.js';
import type { Supervisor } from '../../tui/supervisor/types.js';
import { type LocalCluster, useLocalCluster, waitForStates } from '../support/processes/local-cluster.js';
import { until } from '../support/until.js';

const NODE_PROGRAM = fileURLToPath(new URL('../../node/main.js', import.meta.url));

/** Runs CLI commands against the local cluster. */
class CommandRunner implements AsyncDisposable {
  readonly supervisor: Supervisor;
  readonly cluster: Cluster;
  readonly #context: CommandContext;

  private constructor(supervisor: Supervisor, cluster: Cluster) {
    this.supervisor = supervisor;
    this.cluster = cluster;
    this.#context = {
      cluster: async () => cluster,
      supervisor: async () => supervisor,
      view: new TargetSelection(),
      locks: new OwnLocks(),
      options: { timeout_ms: 20_000, readonly: false },
    };
  }

  /** Attaches to the local cluster, starting its nodes if they are not running. */
  static async attach(local: LocalCluster): Promise<CommandRunner> {
    const supervisor = await local.attach({ nodeProgram: NODE_PROGRAM });
    const nodes = supervisor.nodes.map(({ address }) => address);
    return new CommandRunner(supervisor, await connect({ nodes, timeout_ms: 20_000 }));
  }

  /** Runs a command line and asserts that it succeeds. */
  async run(line: string): Promise<unknown> {
    const { error, result } = await executeLine(line, this.#context, new AbortController().signal);
    expect(error, line).to.equal(null);
    return result;
  }

  /** Returns the state of each member, as reported by the `nodes` command. */
  async memberStates(): Promise<Record<string, string>> {
    const rows = (await this.run('nodes --group c')) as { id: string; state: string }[];
    return Object.fromEntries(rows.map(({ id, state }) => [id, state]));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.close();
    await this.supervisor.detach();
  }
}

describe('adding and removing nodes of a local cluster', function () {
  this.timeout(180_000);
  let local: LocalCluster;
  useLocalCluster((created) => {
    local = created;
  });

  it('adds a node, keeps it across a restart, and removes it', async () => {
    {
      await using runner = await CommandRunner.attach(local);
      await runner.run('enqueue 5');
      expect(await runner.run('add')).to.deep.include({ node: 'n4', state: 'member' });
      await until('all are up', async () => (await runner.memberStates())['n4'] === 'up');
    }
    await local.waitUntilStopped();

    await using runner = await CommandRunner.attach(local);
    await waitForStates(runner.supervisor, { n4: 'running' });
    await until('all are up', async () => (await runner.memberStates())['n4'] === 'up');
    expect(await runner.run('dequeue')).to.equal(5);
    const data = runner.supervisor.nodes.find(({ id }) => id === 'n4')?.data ?? '';
    expect(await runner.run('remove n4 --yes')).to.deep.include({ node: 'n4', state: 'removed' });
    expect(runner.supervisor.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2', 'n3']);
    await until('the client has learned of the removal', () => runner.cluster.members.length === 3);
    expect(await runner.memberStates()).to.deep.equal({ n1: 'up', n2: 'up', n3: 'up' });
    expect(await runner.run('add'), "the removed node's name is not reused").to.deep.include({ node: 'n5' });
    await runner.run('enqueue 6');
    // The removed node either learned of its removal from its peers or was stopped first.
    expect(readFileSync(join(data, 'node.log'), 'utf8'), 'a requested removal logs no error').not.to.include(
      '"level":50',
    );
  });

  it('restarts if the only remaining member is a node that joined later', async () => {
    local.configure(['n1']);
    {
      await using runner = await CommandRunner.attach(local);
      await runner.run('enqueue 5');
      await runner.run('add');
      await runner.run('remove n1 --yes');
    }
    await local.waitUntilStopped();

    await using runner = await CommandRunner.attach(local);
    expect(await runner.run('dequeue')).to.equal(5);
  });
});
