/** Renders the screen state as the whole screen, always with exactly the terminal's rows and columns. */
import { Box } from 'ink';
import type { CompletionCandidate } from '../../commands/parser/index.js';
import { isIsolated } from '../state/group-summaries.js';
import type { NodeView, ScreenState } from '../state/screen-state.js';
import { focusedGroup, isLive, sortedNodes } from '../state/selectors.js';
import { browserRows, isBrowserVisible } from './browser-rows.js';
import { Console } from './Console.js';
import { groupRow } from './group-row.js';
import { Header } from './Header.js';
import { Help } from './Help.js';
import { Lines } from './Lines.js';
import { computeLayout, GROUP_ROWS, type ScreenLayout, WIDE_CARD_WIDTH_MIN, widthAt } from './layout.js';
import { NodeCard } from './NodeCard.js';
import { NodeTable } from './NodeTable.js';
import { describeNode } from './node-display.js';
import { nodePaneRows } from './node-panes.js';
import { Panels, SidePanel } from './Panels.js';
import { partitionRows } from './partition-rows.js';
import { span } from './row.js';
import type { Theme } from './theme.js';

export interface ScreenProps {
  readonly state: ScreenState;
  readonly theme: Theme;
  /** The usage line of the command being typed. */
  readonly hint: string;
  readonly commands: readonly CompletionCandidate[];
}

export function Screen({ state, theme, hint, commands }: ScreenProps) {
  const layout = computeLayout(state);
  const { columns, rows } = layout;
  if (layout.mode === 'tiny') return <TooSmall columns={columns} rows={rows} theme={theme} />;
  if (state.help) return <Help commands={commands} state={state} theme={theme} />;
  if (isBrowserVisible(state)) {
    return (
      <Box flexDirection="column" width={columns} height={rows}>
        <Header state={state} theme={theme} />
        <Lines rows={browserRows(state, theme)} width={columns} theme={theme} />
      </Box>
    );
  }
  return (
    <Box flexDirection="column" width={columns} height={rows}>
      <Header state={state} theme={theme} />
      <Lines rows={partitionRows(state, layout.partitionHeight)} width={columns} theme={theme} />
      {layout.nodeRows > 0 ? <Lines rows={[groupRow(state, columns, theme)]} width={columns} theme={theme} /> : null}
      <Nodes state={state} layout={layout} theme={theme} />
      {layout.paneRows > 0 ? <Lines rows={nodePaneRows(state, layout, theme)} width={columns} theme={theme} /> : null}
      <Panels state={state} layout={layout} theme={theme} />
      <Box>
        <Console state={state} layout={layout} hint={hint} theme={theme} />
        {layout.sideWidth > 0 ? <SidePanel state={state} layout={layout} theme={theme} /> : null}
      </Box>
    </Box>
  );
}

function Nodes({ state, layout, theme }: { state: ScreenState; layout: ScreenLayout; theme: Theme }) {
  if (layout.nodeRows <= GROUP_ROWS) return null;
  const all = sortedNodes(state);
  // If not all nodes fit, those that matter to the displayed group or need attention come first.
  const isRelevant = (node: NodeView) =>
    node.groups[focusedGroup(state)] !== undefined || !isLive(state, node) || isIsolated(state, node);
  const shown = all.toSorted((a, b) => Number(isRelevant(b)) - Number(isRelevant(a))).slice(0, layout.nodeCount);
  const nodes = all.filter((node) => shown.includes(node)).map((node) => describeNode(state, node, theme));
  if (layout.mode === 'lines') {
    return <NodeTable nodes={nodes} hidden={all.length - nodes.length} width={layout.columns} theme={theme} />;
  }
  const isNarrow = layout.columns < nodes.length * WIDE_CARD_WIDTH_MIN;
  const peakRate = Math.max(...nodes.flatMap(({ rates }) => rates));
  return (
    <Box>
      {nodes.map((node, index) => (
        <NodeCard
          key={node.id}
          node={node}
          peakRate={peakRate}
          width={widthAt(index, nodes.length, layout.columns)}
          isNarrow={isNarrow}
          theme={theme}
        />
      ))}
    </Box>
  );
}

function TooSmall({ columns, rows, theme }: { columns: number; rows: number; theme: Theme }) {
  const text = ['This terminal is too small:', 'Concord needs 40 x 8.', 'Or run: concord --plain'];
  return <Lines rows={text.slice(0, rows).map((line) => [span(line)])} width={columns} theme={theme} />;
}
