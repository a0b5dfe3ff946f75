/** The console: the command output and the prompt below it, in one frame. */
import { confirmationKeys, readAnswer } from '../state/answers.js';
import { BROWSER_KEY } from '../state/browser-keys.js';
import { formatKey, PANEL_KEYS, REWIND_KEY } from '../state/key-bindings.js';
import type { ScreenState } from '../state/screen-state.js';
import { showsRaftMessages } from '../state/selectors.js';
import { drawBox, drawDivider } from './box.js';
import { type ConsoleRows, consoleRows } from './console-rows.js';
import { Lines } from './Lines.js';
import type { ScreenLayout } from './layout.js';
import { PANELS } from './panel-registry.js';
import { dim, joinSegments, type RowSegment, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

/** Renders the console in exactly `layout.consoleHeight` rows, with a frame unless the layout mode is `bare`. */
export function Console(props: { state: ScreenState; layout: ScreenLayout; hint: string; theme: Theme }) {
  const { state, layout, hint, theme } = props;
  const rows = consoleRows(state, layout, hint, theme);
  const content = [...rows.output, ...rows.popup];
  const { consoleWidth: columns } = layout;
  if (layout.mode === 'bare') {
    return <Lines rows={[...content, rows.prompt.row]} width={columns} theme={theme} />;
  }
  const borderStyle = { dim: true };
  const framed = drawBox([...content, rows.prompt.row], columns, theme, {
    title: [dim(state.outputTitle)],
    topRightText: [...queuedIndicator(state, rows), ...scrollIndicator(rows)],
    footer: footerRow(state, columns),
    borderStyle,
  });
  const all: ScreenRow[] = [...framed.slice(0, -2), drawDivider(columns, theme, borderStyle), ...framed.slice(-2)];
  return <Lines rows={all} width={columns} theme={theme} />;
}

/** Counts the queued lines while the end of the live output, where they are listed, is not displayed. */
function queuedIndicator(state: ScreenState, { hiddenRowsAbove, hiddenRowsBelow }: ConsoleRows): ScreenRow {
  const count = (state.past?.liveState ?? state).output.filter(({ form }) => form === 'queued').length;
  if (count === 0 || (hiddenRowsBelow === 0 && state.past?.liveState === undefined)) return [];
  return [span(`${count} queued${hiddenRowsAbove + hiddenRowsBelow > 0 ? ', ' : ''}`, { tone: 'warn', bold: true })];
}

function scrollIndicator({ hiddenRowsAbove: above, hiddenRowsBelow: below, hasNewOutput }: ConsoleRows): ScreenRow {
  if (below > 0) return [span(`${below} below${hasNewOutput ? ', and new output' : ''}, PgDn`, { tone: 'warn' })];
  return above > 0 ? [dim(`${above} above, PgUp`)] : [];
}

function footerRow(state: ScreenState, columns: number): ScreenRow {
  const hints = keyHints(state).map(
    ([key, label]): RowSegment => ({
      variants: [[span(key, { tone: 'command' }), dim(` ${label}`)]],
      dropPriority: DROPPABLE_HINTS.indexOf(key) + 1,
    }),
  );
  return joinSegments(hints, columns - FOOTER_MARGIN, '  ');
}

const FOOTER_MARGIN = 8;
/** Key hints that can be dropped from a narrow footer, last one first. Other hints are always shown. */
const DROPPABLE_HINTS = [
  '^D',
  formatKey(BROWSER_KEY),
  ...Object.values(PANEL_KEYS).map(formatKey),
  formatKey(REWIND_KEY),
];

type KeyHint = readonly [key: string, label: string];

function keyHints(state: ScreenState): readonly KeyHint[] {
  const { question, editor, open, output, past } = state;
  if (editor.search)
    return [
      ['^R', 'older'],
      ['Enter', 'run'],
      ['Tab', 'edit'],
      ['^C', 'cancel'],
    ];
  if (editor.completion)
    return [
      ['Tab', 'next'],
      ['Enter', editor.completion.selected === -1 ? 'run' : 'select'],
      ['Esc', 'close'],
    ];
  if (question) return [...answerHints(state), ['Esc', 'no'], ['^C', 'no, and drop queued lines']];
  const isRunning = output.some((entry) => entry.form === 'running');
  const panels = Object.values(PANELS).filter(
    (panel) => panel.name !== open && panel.name in PANEL_KEYS && panel.count(state) > 0,
  );
  const rewindHints: readonly KeyHint[] = [
    ['Up Down', 'events'],
    ['Left Right', showsRaftMessages(state) ? 'messages' : '0.1s'],
    ...(past?.liveState === undefined || open !== null ? [] : [['Esc', 'live view'] as const]),
  ];
  return [
    ...(past !== null ? rewindHints : [isRunning ? (['^C', 'cancel'] as const) : (['Tab', 'complete'] as const)]),
    ...(open === null ? [] : [['Esc', 'close'] as const]),
    ...(past === null ? [[formatKey(BROWSER_KEY), 'browse'] as const] : []),
    ...panels.map(({ name }) => [formatKey(PANEL_KEYS[name] ?? ''), name === 'raft' ? 'Raft' : name] as const),
    ...(past === null ? [[formatKey(REWIND_KEY), 'rewind'] as const] : []),
    // Within a line, `?` is text and ^D deletes a character.
    ...(editor.line.text === ''
      ? ([
          ['?', 'help'],
          ['^D', 'quit'],
        ] as const)
      : [['F1', 'help'] as const]),
  ];
}

function answerHints(state: ScreenState): readonly KeyHint[] {
  const [answer, keys] = [readAnswer(state), confirmationKeys(state)];
  if (answer !== null) return [['Enter', answer]];
  return keys === null
    ? [
        ['Enter', 'queue the line'],
        ['^U', 'clear'],
      ]
    : [[keys, 'yes']];
}
