/** The `concord bench` subcommand: connects a benchmark to the standard streams and to interrupts. */

import { ConcordError } from '../../protocol/errors.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT } from '../line-mode/exit-code.js';
import { onInterrupt } from '../line-mode/line-mode.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { runBenchmark } from '../tools/bench/bench.js';
import type { BenchKind } from '../tools/bench/load/options.js';

/** Runs a benchmark. The first interrupt stops it gracefully, and the second exits immediately. */
export async function runBench(kind: BenchKind, options: GlobalOptions): Promise<number> {
  if (options.readonly) throw new ConcordError('NOT_ALLOWED', 'bench is not allowed with --readonly');
  const interruption = new AbortController();
  const stopListening = onInterrupt(() => {
    if (interruption.signal.aborted) process.exit(EXIT.interrupted);
    interruption.abort();
  });
  const outputs = { out: standardOutput(), messageWriter: standardError() };
  const code = await runBenchmark(kind, options, interruption.signal, outputs);
  stopListening();
  return interruption.signal.aborted ? EXIT.interrupted : code;
}
