/** The `concord dashboard` subcommand. */
import { runDashboard } from '../dashboard/dashboard.js';
import type { GlobalOptions } from '../options.js';
import { EXIT } from '../plain/exit-code.js';
import { createClusterHandle, onInterrupt } from '../plain/line-mode.js';
import { standardError } from '../plain/standard-streams.js';
import { supportsUnicode, systemClock } from '../terminal/environment.js';
import { reportFailureAsText } from './answered.js';

export async function runDashboardCommand(options: GlobalOptions): Promise<number> {
  if (!process.stdin.isTTY || !process.stdout.isTTY || process.env['TERM'] === 'dumb') {
    await standardError().writeLine(
      'error: the dashboard requires an interactive terminal; for plain text, use `concord status` and `concord metrics`',
    );
    return EXIT.usage;
  }
  const handle = createClusterHandle(options);
  try {
    const supervisor = await handle.context.supervisor();
    const cluster = await handle.context.cluster();
    const title = supervisor?.cluster ?? (options.cluster || options.connect.join(', '));
    const ascii = options.ascii || !supportsUnicode(process.env);
    await runDashboard({ title, ascii, cluster, supervisor, clock: systemClock, onInterrupt }, process.stdout);
    return EXIT.ok;
  } catch (error) {
    return reportFailureAsText(error);
  } finally {
    await handle.close();
  }
}
