import { expect } from 'chai';
import { connect } from '../../../protocol/client/index.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { executeLine } from '../../../tui/commands/runtime/execute.js';
import type { CommandContext } from '../../../tui/connection/command-call.js';
import { OwnLocks } from '../../../tui/connection/own-locks.js';
import { TargetSelection } from '../../../tui/connection/selection.js';
import type { Supervisor } from '../../../tui/supervisor/types.js';
import type { LocalCluster } from './local-cluster.js';
import { NODE_PROGRAM } from './programs.js';

export class CommandRunner implements AsyncDisposable {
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
