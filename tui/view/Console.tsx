/** The part one works in: the output, and the prompt under it, in one frame. */
import { formatKey, PANEL_KEYS, REWIND_KEY } from '../keys.js';
import type { ScreenState } from '../session/state.js';
import { consoleRows } from './console-rows.js';
import { Lines } from './Lines.js';
import type { Layout } from './layout.js';
import type { Look } from './look.js';
import { divider, panel } from './panel.js';
import { PANELS } from './panel-table.js';
import { dim, joinSegments, type ScreenRow, type Segment, span } from './row.js';

/** Exactly `layout.console` rows. In the bare form there is no frame. */
export function Console(props: { state: ScreenState; layout: Layout; hint: string; look: Look }) {
  const { state, layout, hint, look } = props;
  const rows = consoleRows(state, layout, hint, look);
  const content = [...rows.output, ...rows.popup];
  const { consoleWidth: columns } = layout;
  if (layout.form === 'bare') {
    return <Lines rows={[...content, rows.prompt.row]} width={columns} look={look} />;
  }
  const edge = { dim: true };
  const framed = panel([...content, rows.prompt.row], columns, look, {
    title: [dim('output')],
    corner: scrollNote(rows.above, rows.below),
    footer: footer(state, columns),
    edge,
  });
  const all: ScreenRow[] = [...framed.slice(0, -2), divider(columns, look, edge), ...framed.slice(-2)];
  return <Lines rows={all} width={columns} look={look} />;
}

function scrollNote(above: number, below: number): ScreenRow {
  if (below > 0) return [span(`${below} below, PgDn`, { tone: 'warn' })];
  return above > 0 ? [dim(`${above} above, PgUp`)] : [];
}

/** The keys that do something at the moment, as many as fit. */
function footer(state: ScreenState, columns: number): ScreenRow {
  const hints = hintsOf(state).map(
    ([key, does]): Segment => ({
      forms: [[span(key, { tone: 'command' }), dim(` ${does}`)]],
      yields: LAST_TO_GO.indexOf(key) + 1,
    }),
  );
  return joinSegments(hints, columns - FOOTER_EDGE, '  ');
}

/** Corners and blanks around it. */
const FOOTER_EDGE = 8;
/** Who knows the screen knows these, and most of all the last ones; but nobody is to look for the way out. */
const LAST_TO_GO = ['^D', ...Object.values(PANEL_KEYS).map(formatKey), formatKey(REWIND_KEY)];

type Hint = readonly [key: string, does: string];

function hintsOf(state: ScreenState): readonly Hint[] {
  const { question, editor, open, output, past } = state;
  if (question)
    return [
      ['Enter', 'submit'],
      ['Esc', 'cancel'],
    ];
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
      ['Enter', 'select'],
      ['Esc', 'close'],
    ];
  const isRunning = output.some((entry) => entry.form === 'running');
  const panels = Object.values(PANELS).filter((panel) => panel.name !== open && panel.count(state) > 0);
  const steps: readonly Hint[] = [
    ['Up Down', 'events'],
    ['Left Right', '0.1s'],
    ...(past?.meanwhile === undefined || open !== null ? [] : [['Esc', 'live view'] as const]),
  ];
  return [
    ...(past !== null ? steps : [isRunning ? (['^C', 'cancel'] as const) : (['Tab', 'complete'] as const)]),
    ...(open === null ? [] : [['Esc', 'close'] as const]),
    ...panels.map(({ name }) => [formatKey(PANEL_KEYS[name]), name === 'raft' ? 'Raft' : name] as const),
    ...(past === null ? [[formatKey(REWIND_KEY), 'rewind'] as const] : []),
    ['?', 'help'],
    ['^D', 'quit'],
  ];
}
