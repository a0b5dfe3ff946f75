/** Runs lines of `concord`, from standard input or from the arguments: opens the cluster, runs the lines, and closes it. */
import type { Readable } from 'node:stream';
import { debounceSignal } from '../../protocol/signal-echoes.js';
import type { FaultMode } from '../cluster/types.js';
import { onSignals } from '../control-flow.js';
import { LINE_BYTES_MAX } from '../grammar/limits.js';
import { formatNames } from '../names.js';
import { faultModeOf, type GlobalOptions } from '../options.js';
import type { Context } from '../session/call.js';
import { Terminal } from '../session/terminal.js';
import { outlivesTerminal } from '../terminal/nohup.js';
import { EXIT } from './exit-code.js';
import { linesOf } from './lines.js';
import { runLines } from './run-lines.js';
import { standardError, standardOutput } from './standard-streams.js';

/** Runs the lines of standard input. Resolves with the exit code. */
export function runInput(options: GlobalOptions): Promise<number> {
  const terminal = terminalOf(options);
  // The nodes start before the first line has arrived.
  terminal.open();
  const input = linesOf(process.stdin, LINE_BYTES_MAX);
  return runOn(terminal, input, options, { interactive: process.stdin.isTTY === true, input: null });
}

/** Runs these lines. The cluster is opened only if one of them needs it. */
export function runGiven(lines: readonly string[], options: GlobalOptions): Promise<number> {
  return runOn(terminalOf(options), lines, options, { interactive: false, input: process.stdin });
}

/** The terminal that the options ask for. If they ask for no faults its nodes take `faults`. */
export function terminalOf(options: GlobalOptions, faults?: FaultMode): Terminal {
  const { connect, login, cluster, clientId, temp, config, data, follow, readonly, timeout, explicitTimeout } = options;
  const taken = faultModeOf(options) ?? faults;
  return new Terminal({
    ...{ connect, login, cluster, clientId, temp, config, data, follow, readonly, timeout_ms: timeout },
    ...(taken === undefined ? {} : { faults: taken }),
    ...(explicitTimeout === undefined ? {} : { allowed_ms: explicitTimeout }),
  });
}

async function runOn(
  terminal: Terminal,
  lines: Iterable<string> | AsyncIterable<string>,
  options: GlobalOptions,
  { interactive, input }: { readonly interactive: boolean; readonly input: Readable | null },
): Promise<number> {
  const notes = standardError();
  const code = await runLines({
    lines,
    out: standardOutput(),
    notes,
    json: options.json,
    raw: options.raw,
    stopOnError: options.stopOnError,
    interactive,
    proof: process.stderr.isTTY === true,
    terminal: process.stdout.isTTY === true,
    context: { ...terminal.context, ...streamsOf(options, input) },
    onInterrupt,
  });
  const stopped = interactive ? terminal.stops : [];
  try {
    await terminal.leave();
    if (stopped.length > 0) await notes.line(`stopped ${formatNames(stopped)}`);
  } catch (error) {
    await notes.line(`cleanup on exit failed: ${(error as Error).message}`);
    return Math.max(code, EXIT.failed);
  }
  return code;
}

/** Where words read and write bytes. Bytes are not written among JSON objects, nor to a terminal, which might take them for commands. */
function streamsOf({ json }: GlobalOptions, input: Readable | null): Pick<Context, 'streams'> {
  let left = input;
  const take = () => {
    const taken = left;
    left = null;
    return taken;
  };
  const isForBytes = !json && process.stdout.isTTY !== true;
  return { streams: { input: take, output: isForBytes ? standardOutput() : null } };
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const;

/** Calls `listener` each time that a signal asks this process to end. Returns a function that stops this. */
export function onInterrupt(listener: () => void): () => void {
  const isProof = outlivesTerminal();
  const interrupted = debounceSignal(listener);
  const hear = (signal: NodeJS.Signals) => {
    if (signal !== 'SIGHUP' || !isProof) interrupted();
  };
  return onSignals(SIGNALS, hear);
}
