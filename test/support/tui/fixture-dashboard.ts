/** Fixture process that shows the dashboard with fixed data until the user quits. */
import { createTheme } from '../../../tui/screen/view/theme.js';
import { terminalStyle } from '../../../tui/terminal/environment.js';
import { DashboardTerminal } from '../../../tui/tools/dashboard/dashboard-terminal.js';

const samplesPerSecond = Array.from({ length: 60 }, (_, second) => second % 10);
const samplesByNode = new Map([
  ['n1', samplesPerSecond],
  ['n2', samplesPerSecond.toReversed()],
]);
const theme = createTheme(terminalStyle(process.argv.includes('--ascii'), process.env));
const view = new DashboardTerminal(theme, quit, () => {});
function quit(): void {
  view.close();
  process.exit();
}
view.show({
  title: 'concord demo   AVAILABLE',
  commits: samplesByNode,
  latencies: samplesByNode,
  nodes: {
    columns: [
      ['NODE', 6, 'left'],
      ['TERM', 5, 'right'],
    ],
    rows: [
      ['n1', '7'],
      ['n2', '7'],
    ],
  },
  messagesByShard: [['s5', 1200]],
  noMessagesText: 'all queues are empty',
  cacheLinesByState: [
    ['M', 1],
    ['E', 0],
    ['S', 12],
    ['I', 6],
  ],
  logs: { label: 'logs of all nodes', lines: ['10:00:01 n1 leads'] },
});
