/** Runs lines of `concord`, from standard input or from the arguments: opens the cluster, runs the lines, and closes it. */
import type { Readable } from 'node:stream';
import { debounceSignal } from '../../protocol/signal-echoes.js';
import type { FaultMode } from '../cluster/types.js';
import { onSignals } from '../control-flow.js';
import { LINE_BYTES_MAX } from '../grammar/limits.js';
import { formatNames } from '../names.js';
import { faultModeOf, type GlobalOptions } from '../options.js';
import type { CommandContext } from '../session/call.js';
import { ClusterHandle } from '../session/terminal.js';
import { shouldOutliveTerminal } from '../terminal/nohup.js';
import { EXIT } from './exit-code.js';
import { splitLines } from './lines.js';
import { runLines } from './run-lines.js';
import { standardError, standardOutput } from './standard-streams.js';

/** Runs the lines of standard input. Resolves with the exit code. */
export function runStdin(options: GlobalOptions): Promise<number> {
  const handle = createClusterHandle(options);
  // The nodes start before the first line has arrived.
  handle.preconnect();
  const input = splitLines(process.stdin, LINE_BYTES_MAX);
  return runAndDisconnect(handle, input, options, { interactive: process.stdin.isTTY === true, input: null });
}

/** Runs these lines. The cluster is opened only if one of them needs it. */
export function runCommandLines(lines: readonly string[], options: GlobalOptions): Promise<number> {
  return runAndDisconnect(createClusterHandle(options), lines, options, { interactive: false, input: process.stdin });
}

/** The terminal that the options ask for. If they ask for no faults its nodes take `faults`. */
export function createClusterHandle(options: GlobalOptions, defaultFaults?: FaultMode): ClusterHandle {
  const { connect, login, cluster, clientId, temp, config, data, follow, readonly, timeout, explicitTimeout } = options;
  const faultMode = faultModeOf(options) ?? defaultFaults;
  return new ClusterHandle({
    ...{ connect, login, cluster, clientId, temp, config, data, follow, readonly, timeout_ms: timeout },
    ...(faultMode === undefined ? {} : { faults: faultMode }),
    ...(explicitTimeout === undefined ? {} : { explicit_timeout_ms: explicitTimeout }),
  });
}

async function runAndDisconnect(
  handle: ClusterHandle,
  lines: Iterable<string> | AsyncIterable<string>,
  options: GlobalOptions,
  { interactive, input }: { readonly interactive: boolean; readonly input: Readable | null },
): Promise<number> {
  const stderr = standardError();
  const code = await runLines({
    lines,
    out: standardOutput(),
    notes: stderr,
    json: options.json,
    raw: options.raw,
    stopOnError: options.stopOnError,
    interactive,
    showsMetadata: process.stderr.isTTY === true,
    isTty: process.stdout.isTTY === true,
    context: { ...handle.context, ...createStreams(options, input) },
    onInterrupt,
  });
  const stopped = interactive ? handle.nodesStoppedOnExit : [];
  try {
    await handle.close();
    if (stopped.length > 0) await stderr.writeLine(`stopped ${formatNames(stopped)}`);
  } catch (error) {
    await stderr.writeLine(`cleanup on exit failed: ${(error as Error).message}`);
    return Math.max(code, EXIT.failed);
  }
  return code;
}

/** Where words read and write bytes. Bytes are not written among JSON objects, nor to a terminal, which might take them for commands. */
function createStreams({ json }: GlobalOptions, input: Readable | null): Pick<CommandContext, 'streams'> {
  let remaining = input;
  const take = () => {
    const stream = remaining;
    remaining = null;
    return stream;
  };
  const allowsBinary = !json && process.stdout.isTTY !== true;
  return { streams: { input: take, output: allowsBinary ? standardOutput() : null } };
}

const TERMINATION_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const;

/** Calls `listener` each time that a signal asks this process to end. Returns a function that stops this. */
export function onInterrupt(listener: () => void): () => void {
  const ignoresHangup = shouldOutliveTerminal();
  const notify = debounceSignal(listener);
  const onSignal = (signal: NodeJS.Signals) => {
    if (signal !== 'SIGHUP' || !ignoresHangup) notify();
  };
  return onSignals(TERMINATION_SIGNALS, onSignal);
}
