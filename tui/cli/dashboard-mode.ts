/** The `concord dashboard` subcommand. */

import type { GlobalOptions } from '../config/global-options.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle, onInterrupt } from '../line-mode/line-mode.js';
import { standardError } from '../line-mode/standard-streams.js';
import { supportsUnicode, systemClock } from '../terminal/environment.js';
import { runDashboard } from '../tools/dashboard/dashboard.js';
import { reportFailureAsText } from './run-and-report.js';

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
