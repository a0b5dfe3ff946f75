/** The full-screen help, generated from the key bindings and the command grammar. */
import type { CompletionCandidate } from '../../commands/parser/index.js';
import { displayWidth, fitToWidth } from '../../terminal/cells.js';
import { ACTION_KEYS, BROWSER_BINDINGS } from '../state/browser-keys.js';
import { formatKeys, KEY_BINDINGS } from '../state/key-bindings.js';
import type { ScreenState } from '../state/screen-state.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { Lines } from './Lines.js';
import { dim, fitRow, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

const TWO_COLUMN_WIDTH_MIN = 90;
const COLUMN_GAP = 4;

interface HelpProps {
  readonly commands: readonly CompletionCandidate[];
  readonly state: ScreenState;
  readonly theme: Theme;
}

export function Help({ commands, state, theme }: HelpProps) {
  const { columns, rows } = state.size;
  const all = helpRows(commands, state, theme);
  const height = Math.max(1, rows - 2);
  const first = Math.min(state.scroll, Math.max(0, all.length - height));
  const visible = all.slice(first, first + height);
  while (visible.length < height) visible.push([]);
  const rowsBelow = all.length - first - height;
  const framed = drawBox(visible, columns, theme, {
    title: [span('help', { bold: true })],
    topRightText: rowsBelow > 0 ? [dim(`${rowsBelow} more, PgDn`)] : [],
    footer: [dim(`Up Down PgUp PgDn scroll  Esc close${state.question ? ', to answer a confirmation' : ''}`)],
    borderStyle: { tone: 'command' },
  });
  return <Lines rows={framed} width={columns} theme={theme} />;
}

export function helpScrollMax(commands: readonly CompletionCandidate[], state: ScreenState, theme: Theme): number {
  return Math.max(0, helpRows(commands, state, theme).length - Math.max(1, state.size.rows - 2));
}

function helpRows(commands: readonly CompletionCandidate[], state: ScreenState, theme: Theme): ScreenRow[] {
  const promptKeys = sectionRows('KEYS', keyHelpEntries(), theme);
  const browserKeys = sectionRows('KEYS IN THE BROWSER (^G)', browserHelpEntries(state.readonly), theme);
  const keys = state.browser.isOpen ? [...browserKeys, [], ...promptKeys] : [...promptKeys, [], ...browserKeys];
  const commandRows = sectionRows(
    'COMMANDS',
    commands.map((command) => [command.text.trim(), command.help] as const),
    theme,
  );
  const width = state.size.columns - BOX_FRAME_WIDTH;
  if (width < TWO_COLUMN_WIDTH_MIN) return [...keys, [], ...commandRows];
  const half = Math.floor((width - COLUMN_GAP) / 2);
  return Array.from(
    { length: Math.max(keys.length, commandRows.length) },
    (_, index): ScreenRow => [
      ...fitRow(keys[index] ?? [], half, theme),
      { text: ' '.repeat(COLUMN_GAP) },
      ...(commandRows[index] ?? []),
    ],
  );
}

function keyHelpEntries(): (readonly [string, string])[] {
  return KEY_BINDINGS.filter((binding) => binding.help !== '').map((binding) => [
    binding.command === '' ? formatKeys(binding) : `${formatKeys(binding)} or ${binding.command}`,
    binding.scope === 'past' ? `rewind: ${binding.help}` : binding.help,
  ]);
}

function browserHelpEntries(isReadonly: boolean): (readonly [string, string])[] {
  const offered = BROWSER_BINDINGS.filter(({ command }) => !(isReadonly && Object.hasOwn(ACTION_KEYS, command)));
  return offered.map(({ label, help }) => [label, help]);
}

function sectionRows(title: string, entries: readonly (readonly [string, string])[], theme: Theme): ScreenRow[] {
  const names = entries.map(([name]) => span(name).text);
  const width = Math.min(24, Math.max(0, ...names.map(displayWidth)));
  return [
    [dim(title)],
    ...entries.map(
      ([, text], index): ScreenRow => [
        span(`  ${fitToWidth(names[index] ?? '', width, 'left', theme.glyphs.more)}  `, { tone: 'command' }),
        span(text),
      ],
    ),
  ];
}
