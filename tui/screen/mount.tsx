/** Mounts the screen on an output stream. This is the only place that connects Ink to the store. */
import { render } from 'ink';
import { useLayoutEffect, useSyncExternalStore } from 'react';
import { type CompletionCandidate, NO_COMPLETION_NAMES } from '../commands/parser/index.js';
import type { FrameSink } from '../terminal/frame-writer.js';
import type { PromptGrammar } from './screen-context.js';
import type { ScreenState } from './state/screen-state.js';
import { cursorPosition } from './view/console-rows.js';
import { PlaceholdersContext } from './view/Lines.js';
import { RowPlaceholders } from './view/row-placeholders.js';
import { Screen } from './view/Screen.js';
import type { Theme } from './view/theme.js';

export interface ScreenStateSource {
  get(): ScreenState;
  subscribe(listener: () => void): () => void;
}

export interface MountOptions {
  readonly source: ScreenStateSource;
  readonly out: FrameSink;
  readonly theme: Theme;
  readonly grammar: PromptGrammar;
}

export function mountScreen(options: MountOptions, onError: (error: unknown) => void): () => void {
  const commands = options.grammar.complete('', 0, NO_COMPLETION_NAMES).candidates;
  const placeholders = new RowPlaceholders();
  const screen = (
    <PlaceholdersContext value={placeholders}>
      <Root {...options} commands={commands} />
    </PlaceholdersContext>
  );
  const instance = render(screen, {
    stdout: createInkStdout(options.out, placeholders),
    debug: true,
    patchConsole: false,
    exitOnCtrlC: false,
  });
  instance.waitUntilExit().catch(onError);
  return () => instance.unmount();
}

/** Returns the subset of a stdout that Ink needs in debug mode, in which it writes whole frames. */
function createInkStdout(out: FrameSink, placeholders: RowPlaceholders): NodeJS.WriteStream {
  const stdout = {
    get columns() {
      return out.columns;
    },
    get rows() {
      return out.rows;
    },
    write: (frame: string) => out.write(placeholders.fill(frame)),
    on: out.on.bind(out),
    off: out.off.bind(out),
  };
  return stdout as unknown as NodeJS.WriteStream;
}

function Root({ source, out, theme, grammar, commands }: MountOptions & { commands: readonly CompletionCandidate[] }) {
  const state = useSyncExternalStore(source.subscribe, source.get);
  const hint = usageHintFor(state, grammar);
  useLayoutEffect(() => out.setCursor(cursorPosition(state, hint, theme)), [state, hint, theme, out]);
  return <Screen state={state} theme={theme} hint={hint} commands={commands} />;
}

/** The hint depends only on the start of the line, and is computed for every frame. */
const HINTED_LENGTH_MAX = 256;

function usageHintFor(state: ScreenState, grammar: PromptGrammar): string {
  const { text } = state.editor.line;
  return text === '' || state.editor.search ? '' : grammar.hint(text.slice(0, HINTED_LENGTH_MAX));
}
