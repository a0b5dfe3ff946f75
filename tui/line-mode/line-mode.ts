/** Entry points of line mode: connect to the cluster, run commands from standard input or arguments, and disconnect. */
import type { Readable } from 'node:stream';
import { debounceSignal } from '../../protocol/platform/signal-debounce.js';
import { faultModeOf, type GlobalOptions } from '../config/global-options.js';
import { ClusterHandle } from '../connection/cluster-handle.js';
import type { CommandContext } from '../connection/command-call.js';
import { onSignals } from '../platform/control-flow.js';
import { shouldOutliveTerminal } from '../platform/nohup.js';
import type { FaultMode } from '../supervisor/types.js';
import { LINE_BYTES_MAX } from '../syntax/limits.js';
import { formatNames } from '../syntax/names.js';
import { EXIT } from './exit-code.js';
import { splitLines } from './line-splitter.js';
import { type LineModeOptions, runLines } from './run-lines.js';
import { standardError, standardOutput } from './standard-streams.js';

/** Nodes that an interactive session starts accept faults: they listen on loopback, and stop when it ends. */
export const INTERACTIVE_FAULT_MODE: FaultMode = 'on';

/** The commands with which an application's script can stay connected indefinitely. */
const WAITING_COMMAND = /^\s*(acquire|campaign|consume|dequeue|events|observe|register|result|watch)\b/;

export function runStdin(options: GlobalOptions): Promise<number> {
  const interactive = process.stdin.isTTY === true;
  const handle = createClusterHandle(options, interactive ? INTERACTIVE_FAULT_MODE : undefined);
  // Start the local nodes without waiting for the first input line.
  handle.preconnect();
  const input = splitLines(process.stdin, LINE_BYTES_MAX);
  return runAndDisconnect(handle, input, options, { interactive, input: null });
}

/** Runs the given command lines. Connects to the cluster only if a command needs it. */
export function runCommandLines(lines: readonly string[], options: GlobalOptions): Promise<number> {
  const handle = createClusterHandle(options);
  handle.isOperator = !lines.some((line) => WAITING_COMMAND.test(line));
  return runAndDisconnect(handle, lines, options, { interactive: false, input: process.stdin });
}

export function createClusterHandle(options: GlobalOptions, defaultFaults?: FaultMode, shards?: number): ClusterHandle {
  const {
    connect,
    login,
    cluster,
    clientId,
    temp,
    config,
    data: dataDirectory,
    follow,
    readonly,
    timeout,
    explicitTimeout,
  } = options;
  const faultMode = faultModeOf(options) ?? defaultFaults;
  return new ClusterHandle({
    ...{ connect, login, cluster, clientId, temp, config, dataDirectory, follow, readonly, timeout_ms: timeout },
    shards,
    startLocal: options.startLocal,
    place: options.place,
    ...(faultMode === undefined ? {} : { faults: faultMode }),
    ...(explicitTimeout === undefined ? {} : { explicit_timeout_ms: explicitTimeout }),
  });
}

async function runAndDisconnect(
  handle: ClusterHandle,
  lines: LineModeOptions['lines'],
  options: GlobalOptions,
  { interactive, input }: { readonly interactive: boolean; readonly input: Readable | null },
): Promise<number> {
  const stderr = standardError();
  const code = await runLines({
    lines,
    out: standardOutput(),
    messageWriter: stderr,
    json: options.json,
    raw: options.raw,
    stopOnError: options.stopOnError,
    interactive,
    showsMetadata: process.stderr.isTTY === true,
    isTty: process.stdout.isTTY === true,
    context: { ...handle.context, ...createStreams(options, input), isSingleCommand: options.isSingleCommand === true },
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

/** Binary streams for commands. There is no output stream with `--json`, or if a TTY could interpret the bytes. */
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

export function onInterrupt(listener: (signal: NodeJS.Signals) => void): () => void {
  const ignoresHangup = shouldOutliveTerminal();
  let latest: NodeJS.Signals;
  const notify = debounceSignal(() => listener(latest));
  const onSignal = (signal: NodeJS.Signals) => {
    latest = signal;
    if (signal !== 'SIGHUP' || !ignoresHangup) notify();
  };
  return onSignals(TERMINATION_SIGNALS, onSignal);
}
