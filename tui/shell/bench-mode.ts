/** The `concord bench` subcommand: connects a benchmark to the standard streams and to interrupts. */
import { bench } from '../bench/bench.js';
import type { BenchKind } from '../bench/options.js';
import type { GlobalOptions } from '../options.js';
import { EXIT } from '../plain/exit-code.js';
import { onInterrupt } from '../plain/line-mode.js';
import { standardError, standardOutput } from '../plain/standard-streams.js';

/** Runs a benchmark. The first interrupt stops it gracefully, and the second exits immediately. */
export async function runBench(kind: BenchKind, options: GlobalOptions): Promise<number> {
  const interruption = new AbortController();
  const stopListening = onInterrupt(() => {
    if (interruption.signal.aborted) process.exit(EXIT.interrupted);
    interruption.abort();
  });
  const outputs = { out: standardOutput(), notes: standardError() };
  const code = await bench(kind, options, interruption.signal, outputs);
  stopListening();
  return interruption.signal.aborted ? EXIT.interrupted : code;
}
