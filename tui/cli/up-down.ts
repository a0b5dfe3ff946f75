/** The `concord up` and `concord down` subcommands, which start and stop the local cluster in the background. */
import { connect } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { faultModeOf, type GlobalOptions } from '../config/global-options.js';
import { waitForReplay } from '../connection/replay-wait.js';
import { formatTable } from '../format/table.js';
import type { OutputWriter } from '../line-mode/output-writer.js';
import { standardError } from '../line-mode/standard-streams.js';
import { attachOrStartSupervisor, awaitNodesSettled, stopLocalCluster } from '../supervisor/attach.js';
import { noNodeRunningError } from '../supervisor/no-node-running.js';
import type { LocalNode, Supervisor } from '../supervisor/types.js';
import { AdviceError, advice, suggestInShell } from '../syntax/advice.js';
import { formatList } from '../syntax/names.js';
import { runAndReport } from './run-and-report.js';

/** Starts the local cluster and leaves it running. Prints its nodes once each has replayed its log or failed. */
export function up(options: GlobalOptions, out: OutputWriter): Promise<number> {
  const { config, data, temp } = options;
  const start = async () => {
    requireLocalTarget('up', options);
    const supervisor = await attachOrStartSupervisor({
      config,
      data,
      temp,
      stay: true,
      faults: faultModeOf(options) ?? 'off',
    });
    const nodes = await awaitNodesStarted(supervisor);
    if (nodes.some(({ state }) => state === 'running')) await awaitReplay(supervisor);
    await supervisor.detach();
    throwUnlessStarted(nodes);
    return nodes.map(({ id, address, state, pid, reason }) => ({ id, address, state, pid, reason }));
  };
  return runAndReport('up', options, out, start, formatTable);
}

/** The nodes are running, so a connection error only ends the wait. */
async function awaitReplay(supervisor: Supervisor): Promise<void> {
  const cluster = await connect({ nodes: supervisor.nodes.map(({ address }) => address) }).catch(() => null);
  if (cluster === null) return;
  await waitForReplay(cluster, supervisor, { onProgress: (text) => void standardError().writeLine(text) });
  await cluster.close();
}

/** Restarts failed nodes, in case the cause has been fixed, and resolves once no node is still starting. */
export async function awaitNodesStarted(supervisor: Supervisor): Promise<readonly LocalNode[]> {
  const failed = supervisor.nodes.filter((node) => node.state === 'failed');
  // Ignore errors here, because a node that fails again has the reason in its state.
  await Promise.all(failed.map(({ id }) => supervisor.control('start', id).catch(() => {})));
  return awaitNodesSettled(supervisor);
}

/** A node that the user has stopped, killed or paused is no failure, unless no other node is running. */
export function throwUnlessStarted(nodes: readonly LocalNode[]): void {
  const failures = nodes.filter((node) => node.state === 'failed').map((node) => `${node.id}: ${node.reason}`);
  const running = nodes.filter((node) => node.state === 'running').map((node) => node.id);
  if (running.length === 0) throw noNodeRunningError(nodes);
  if (failures.length === 0) return;
  const runningNote = advice`; ${formatList(running)} ${running.length === 1 ? 'keeps' : 'keep'} running until ${suggestInShell('down')}`;
  throw new AdviceError('START_FAILED', advice`${failures.join('; ')}${runningNote}`);
}

/** Stops the local cluster, even if other clients are using it. */
export function down(options: GlobalOptions, out: OutputWriter): Promise<number> {
  const format = ({ stopped }: { stopped: boolean }) =>
    stopped ? 'the local cluster has stopped' : 'no local cluster was running';
  const stop = async () => {
    requireLocalTarget('down', options);
    return { stopped: await stopLocalCluster(options) };
  };
  return runAndReport('down', options, out, stop, format);
}

/** Rejects `--connect`, `--temp` and `--readonly`, so that the local cluster is not started or stopped by accident. */
function requireLocalTarget(command: string, { connect, temp, readonly }: GlobalOptions): void {
  if (connect.length > 0)
    throw new ConcordError(
      'USAGE',
      `\`concord ${command}\` applies only to the local cluster, so it does not accept --connect`,
    );
  if (temp)
    throw new ConcordError(
      'USAGE',
      `\`concord ${command}\` does not accept --temp: a temporary cluster exists only while the command that created it runs`,
    );
  if (readonly) throw new ConcordError('NOT_ALLOWED', `\`concord ${command}\` is not allowed with --readonly`);
}
