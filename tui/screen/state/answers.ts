/** Decides whether the text in the prompt answers the open confirmation. Pure. */
import type { ScreenState } from './screen-state.js';

/** Only a whole line is an answer, and no command has such a name. Returns null for any other text. */
export function readAnswer({ question, editor }: ScreenState): 'yes' | 'no' | null {
  if (question?.answerBy !== 'line' || editor.search) return null;
  const text = editor.line.text.trim();
  return /^y(es)?$/i.test(text) ? 'yes' : /^no?$/i.test(text) ? 'no' : null;
}

export function isPromptEmpty({ editor }: ScreenState): boolean {
  return editor.line.text === '' && !editor.search;
}

/** Returns the keys that confirm, or null while the prompt holds a line that is not an answer. */
export function confirmationKeys(state: ScreenState): string | null {
  if (state.question === null || !(isPromptEmpty(state) || readAnswer(state))) return null;
  return state.question.answerBy === 'key' ? 'y' : 'y Enter';
}
