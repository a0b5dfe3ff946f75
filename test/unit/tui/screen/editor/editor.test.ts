/** Tests the line editor's commands, history, search and completion. In test strings, `|` marks the cursor. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  type EditorCommand,
  type EditorState,
  emptyEditor,
  reduceEditor,
  type SimpleEdit,
} from '../../../../../tui/screen/editor/editor.js';
import { addToHistory, cleanHistory, HISTORY_LINES_MAX } from '../../../../../tui/screen/editor/history.js';
import { LINE_EDITS, LINE_LENGTH_MAX, type LineEditName } from '../../../../../tui/screen/editor/input-line.js';

const typeText = (text: string): EditorCommand => ({ do: 'type', text });

/** Applies commands to an editor state. A string is the name of an edit that has no arguments. */
function applyCommands(state: EditorState, ...commands: (EditorCommand | SimpleEdit)[]): EditorState {
  return commands.reduce<EditorState>(
    (current, command) => reduceEditor(current, typeof command === 'string' ? { do: command } : command),
    state,
  );
}

/** Creates an editor that contains `text`, with the cursor at the `|`. */
function editorWith(text: string, history: readonly string[] = []): EditorState {
  const [before = '', after = ''] = text.split('|');
  const back = Array.from(new Intl.Segmenter().segment(after), (): SimpleEdit => 'cursor.left');
  return applyCommands(emptyEditor(history), typeText(before + after), ...back);
}

function lineWithCursor({ line }: EditorState): string {
  return `${line.text.slice(0, line.cursor)}|${line.text.slice(line.cursor)}`;
}

describe('line editor', () => {
  const edits: [string, LineEditName, string][] = [
    ['enqueue|(1)', 'cursor.left', 'enqueu|e(1)'],
    ['|ab', 'cursor.left', '|ab'],
    ['a|b', 'cursor.right', 'ab|'],
    ['ab|', 'cursor.right', 'ab|'],
    ['one two-three|', 'cursor.word-left', 'one two-|three'],
    ['one |two', 'cursor.word-left', '|one two'],
    ['|one two', 'cursor.word-right', 'one| two'],
    ['one| two', 'cursor.word-right', 'one two|'],
    ['one| two', 'cursor.home', '|one two'],
    ['one| two', 'cursor.end', 'one two|'],
    ['ab|c', 'delete.left', 'a|c'],
    ['|ab', 'delete.left', '|ab'],
    ['a|bc', 'delete.right', 'a|c'],
    ['ab|', 'delete.right', 'ab|'],
    ['one |two', 'kill.to-end', 'one |'],
    ['one |two', 'kill.to-start', '|two'],
    ['a lock:7-x |b', 'kill.chunk-left', 'a |b'],
    ['a lock:7 |b', 'kill.word-left', 'a lock:|b'],
    ['a |lock:7 b', 'kill.word-right', 'a |:7 b'],
    ['ab|', 'transpose', 'ba|'],
    ['a|bc', 'transpose', 'ba|c'],
    ['|ab', 'transpose', '|ab'],
    ['one| two', 'clear', '|'],
  ];
  for (const [before, edit, result] of edits) {
    it(`applies ${edit} to turn "${before}" into "${result}"`, () =>
      expect(lineWithCursor(applyCommands(editorWith(before), edit))).to.equal(result));
  }

  it('moves and deletes by graphemes, not by code units', () => {
    const family = '👩‍👩‍👧';
    const text = `a${family}e\u0301`;
    expect(lineWithCursor(applyCommands(editorWith(`${text}|`), 'delete.left'))).to.equal(`a${family}e|`);
    expect(lineWithCursor(applyCommands(editorWith(`${text}|`), 'cursor.left', 'delete.left'))).to.equal('a|e\u0301');
    expect(lineWithCursor(applyCommands(editorWith(`a|${family}b`), 'delete.right'))).to.equal('a|b');
  });

  for (const [name, kept, deleted] of [
    ['a Thai tone mark', 'ไม', '\u0e48'],
    ['the second of two Vietnamese marks', 'e\u0323', '\u0302'],
    ['a Devanagari vowel sign', 'क', '\u093f'],
    ['the last consonant of a Devanagari conjunct', 'क्', 'ष'],
    ['an Arabic vowel', 'ب', '\u064e'],
    ['a Hebrew point', 'ש\u05c1', '\u05b8'],
    ['a mark on a digit', '1', '\u0301'],
    ['a mark on an emoji', '👍', '\u0301'],
    ['a joined emoji', '👍', '👩🏽‍❤️‍👨🏿'],
    ['a flag', '🇳🇴', '🇹🇭'],
    ['a flag with tags', 'a', '🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}'],
    ['an emoji with a skin tone', 'a', '👍🏽'],
    ['a keycap', '1', '1\ufe0f\u20e3'],
    ['a symbol with a variation selector', 'a', '❤\ufe0e'],
    ['an ideograph with a variation selector', 'a', '葛\u{e0100}'],
  ] as const)
    it(`deletes exactly ${name} with Backspace, also in a history search`, () => {
      expect(lineWithCursor(applyCommands(editorWith(`${kept}${deleted}| x`), 'delete.left'))).to.equal(`${kept}| x`);
      const search = applyCommands(emptyEditor(), 'search.older', typeText(kept + deleted), 'search.shorten').search;
      expect(search?.query).to.equal(kept);
    });

  it('keeps the cursor on a grapheme boundary when a combining mark is typed', () => {
    const state = applyCommands(editorWith('e|x'), typeText('\u0301'));
    expect(state.line.cursor).to.equal(2);
    expect(applyCommands(state, 'delete.left').line.text).to.equal('ex');
  });

  it('keeps the cursor on a grapheme boundary when typed text combines with the following character', () => {
    expect(lineWithCursor(applyCommands(editorWith('|🇪'), typeText('🇩')))).to.equal('🇩🇪|');
  });

  it('pastes (yanks) cut text, and joins the text of consecutive cuts', () => {
    expect(
      lineWithCursor(applyCommands(editorWith('one two|'), 'kill.chunk-left', 'kill.chunk-left', 'yank')),
    ).to.equal('one two|');
    expect(lineWithCursor(applyCommands(editorWith('one |two'), 'kill.to-end', 'cursor.home', 'yank'))).to.equal(
      'two|one ',
    );
    expect(
      lineWithCursor(applyCommands(editorWith('a|b'), 'kill.to-end', 'cursor.home', 'kill.to-end', 'yank')),
    ).to.equal('a|');
  });

  it('can still paste (yank) cut text after the line is submitted', () => {
    const state = applyCommands(editorWith('value|'), 'kill.to-start', { do: 'submitted' }, 'yank');
    expect(lineWithCursor(state)).to.equal('value|');
  });

  it('undoes consecutive typed characters as one step, and other edits one at a time', () => {
    const state = applyCommands(emptyEditor(), typeText('a'), typeText('b'), 'delete.left', typeText('c'));
    expect(lineWithCursor(state)).to.equal('ac|');
    expect(lineWithCursor(applyCommands(state, 'undo'))).to.equal('a|');
    expect(lineWithCursor(applyCommands(state, 'undo', 'undo'))).to.equal('ab|');
    expect(lineWithCursor(applyCommands(state, 'undo', 'undo', 'undo'))).to.equal('|');
    expect(lineWithCursor(applyCommands(state, 'undo', 'undo', 'undo', 'undo'))).to.equal('|');
  });

  it('restores a cleared line on undo', () =>
    expect(lineWithCursor(applyCommands(editorWith('enqueue(1)|'), 'clear', 'undo'))).to.equal('enqueue(1)|'));

  it('inserts nothing of a text that does not fit, and marks the line as incomplete until it is cleared', () => {
    const state = applyCommands(emptyEditor(), typeText('x'.repeat(LINE_LENGTH_MAX - 1)), typeText('yz'));
    expect([state.line.text.length, state.line.isIncomplete]).to.deep.equal([LINE_LENGTH_MAX - 1, true]);
    expect(applyCommands(state, 'delete.left').line.isIncomplete).to.equal(true);
    expect(applyCommands(state, 'clear').line.isIncomplete).to.equal(false);
    expect(applyCommands(state, 'clear', 'undo').line.isIncomplete).to.equal(true);
  });

  it('limits the total length of the undo steps of a long line', () => {
    const edits = Array<LineEditName>(30).fill('delete.left');
    const state = applyCommands(emptyEditor(), typeText('x'.repeat(LINE_LENGTH_MAX)), ...edits);
    expect(state.line.undo).to.have.lengthOf(8);
  });

  it('keeps the cursor on a grapheme boundary after any sequence of edits', async () => {
    const edit = fc.constantFrom(...(Object.keys(LINE_EDITS) as LineEditName[]));
    const text = fc.string({ unit: 'grapheme', maxLength: 6 }).filter((current) => current !== '');
    await fc.assert(
      fc.property(fc.array(fc.oneof(edit, text.map(typeText)), { maxLength: 40 }), (commands) => {
        const { line } = applyCommands(emptyEditor(), ...commands);
        const boundaries = Array.from(new Intl.Segmenter().segment(line.text), ({ index }) => index);
        expect([...boundaries, line.text.length]).to.include(line.cursor);
      }),
    );
  });
});

describe('command history', () => {
  const history = ['log', 'enqueue(1)', 'nodes', 'enqueue(2)'];

  it('navigates back through older lines and forward to the line being typed', () => {
    let state = emptyEditor(history);
    const seen = [];
    for (const step of ['history.back', 'history.back', 'history.forward', 'history.forward'] as const) {
      state = applyCommands(state, step);
      seen.push(state.line.text);
    }
    expect(seen).to.deep.equal(['enqueue(2)', 'nodes', 'enqueue(2)', '']);
  });

  it('skips lines that do not start with the typed text, and restores that text afterwards', () => {
    const state = applyCommands(editorWith('enq|', history), 'history.back', 'history.back');
    expect(lineWithCursor(state)).to.equal('enqueue(1)|');
    expect(lineWithCursor(applyCommands(state, 'history.back'))).to.equal('enqueue(1)|');
    expect(lineWithCursor(applyCommands(state, 'history.forward', 'history.forward'))).to.equal('enq|');
  });

  it('adds submitted lines, except blank lines and consecutive duplicates', () => {
    const lines = ['log', 'log', '  ', 'nodes'].reduce<readonly string[]>(addToHistory, []);
    expect(lines).to.deep.equal(['log', 'nodes']);
    const state = applyCommands(editorWith('dequeue|', history), { do: 'submitted' });
    expect(lineWithCursor(state)).to.equal('|');
    expect(state.history.at(-1)).to.equal('dequeue');
  });

  it('drops the oldest lines when it exceeds its size limit', () => {
    const lines = Array.from({ length: HISTORY_LINES_MAX + 10 }, (_, nth) => `line ${nth}`);
    expect(cleanHistory(lines)).to.have.lengthOf(HISTORY_LINES_MAX);
    expect(lines.reduce<readonly string[]>(addToHistory, [])[0]).to.equal('line 10');
  });

  it('inserts lines loaded from disk before the lines of the current session', () => {
    const state = applyCommands(editorWith('new|'), { do: 'submitted' }, { do: 'load', history: ['old'] });
    expect(state.history).to.deep.equal(['old', 'new']);
  });
});

describe('reverse history search', () => {
  const history = ['log 5', 'enqueue(1)', 'nodes', 'enqueue(2)'];
  const searchWith = (...commands: (EditorCommand | SimpleEdit)[]) =>
    applyCommands(editorWith('draft|', history), 'search.start', ...commands);

  it('finds the newest line that contains the query, ignoring case, and then older matches', () => {
    expect(searchWith(typeText('QUE')).line.text).to.equal('enqueue(2)');
    expect(searchWith(typeText('que'), 'search.older').line.text).to.equal('enqueue(1)');
  });

  it('reports failure if there is no older match, and keeps the current match', () => {
    const state = searchWith(typeText('que'), 'search.older', 'search.older');
    expect(state.search?.failed).to.equal(true);
    expect(state.line.text).to.equal('enqueue(1)');
  });

  it('searches again when a character is deleted from the query', () => {
    expect(searchWith(typeText('log'), typeText('x'), 'search.shorten').line.text).to.equal('log 5');
    expect(searchWith(typeText('l'), 'search.shorten').line.text).to.equal('draft');
  });

  it('restores the typed text on cancel, and keeps the matched line on accept', () => {
    expect(lineWithCursor(searchWith(typeText('log'), 'search.cancel'))).to.equal('draft|');
    const accepted = searchWith(typeText('log'), 'search.accept');
    expect([accepted.search, accepted.line.text]).to.deep.equal([null, 'log 5']);
    expect(searchWith(typeText('log'), 'cursor.home').search).to.equal(null);
  });
});

describe('tab completion', () => {
  const offer = (from: number, ...texts: string[]): EditorCommand => ({
    do: 'complete',
    completion: { from, candidates: texts.map((text) => ({ text, help: '' })) },
  });

  it('inserts the candidate if there is only one', () => {
    const state = applyCommands(editorWith('kill n|'), offer(5, 'n1'));
    expect(lineWithCursor(state)).to.equal('kill n1 |');
    expect(state.completion).to.equal(null);
    expect(lineWithCursor(applyCommands(editorWith('kill(n|)'), offer(5, 'n1')))).to.equal('kill(n1|)');
  });

  it('inserts the common prefix of several candidates and opens the list', () => {
    const state = applyCommands(editorWith('e|(1)'), offer(0, 'enqueue', 'enlist'));
    expect(lineWithCursor(state)).to.equal('en|(1)');
    expect(state.completion?.candidates).to.have.lengthOf(2);
  });

  it('cycles through the candidates and back to the typed text', () => {
    const state = applyCommands(editorWith('kill |'), offer(5, 'n1', 'n2'));
    const cycle = (...steps: SimpleEdit[]) => lineWithCursor(applyCommands(state, ...steps));
    const next: SimpleEdit = 'complete.next';
    expect([cycle(next), cycle(next, next), cycle(next, next, next), cycle('complete.previous')]).to.deep.equal([
      'kill n1|',
      'kill n2|',
      'kill n|',
      'kill n2|',
    ]);
  });

  it('filters an open list during typing, and never inserts a candidate automatically', () => {
    const state = applyCommands(editorWith('e|'), offer(0, 'enqueue', 'exit'), typeText('x'));
    const refreshed = reduceEditor(state, { ...offer(0, 'exit'), refresh: true } as EditorCommand);
    expect(lineWithCursor(refreshed)).to.equal('ex|');
    expect(refreshed.completion?.candidates).to.have.lengthOf(1);
  });

  it('closes the list if no candidate matches, or the only candidate is already typed', () => {
    const open = applyCommands(editorWith('e|'), offer(0, 'enqueue', 'exit'));
    expect(applyCommands(open, offer(0)).completion).to.equal(null);
    expect(
      applyCommands(editorWith('exit|'), { ...offer(0, 'exit'), refresh: true } as EditorCommand).completion,
    ).to.equal(null);
  });
});
