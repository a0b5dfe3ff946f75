/** The `concord dashboard` subcommand. */

import type { GlobalOptions } from '../config/global-options.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardError } from '../line-mode/standard-streams.js';
import { createTheme } from '../screen/view/theme.js';
import { hasFullScreenTerminal, systemClock, terminalStyle } from '../terminal/environment.js';
import { runDashboard } from '../tools/dashboard/dashboard.js';
import { reportFailureAsText } from './run-and-report.js';

export async function runDashboardCommand(options: GlobalOptions): Promise<number> {
  if (!hasFullScreenTerminal()) {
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
    const theme = createTheme(terminalStyle(options.ascii, process.env));
    await runDashboard({ title, selectedName: options.connectName, theme, cluster, supervisor, clock: systemClock });
    return EXIT.ok;
  } catch (error) {
    return reportFailureAsText(error, options.place);
  } finally {
    await handle.close();
  }
}
