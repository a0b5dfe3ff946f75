/** Proposes edits that undo a common typing mistake in one line of a YAML or JSON file. Pure. */

export interface LineRepair {
  /** The new text of the line, and of the lines after it if the edit changes several. */
  readonly lines: readonly string[];
  /** The mistake and its correction. */
  readonly message: string;
  /** True if the line can also be where the user wants it, and be wrong for another reason. */
  readonly isGuess?: true;
}

/** A kind of mistake, and a function that returns the lines that the user may have meant. */
export type RepairRule = readonly [problem: string, rewrite: (line: string, nextLine: string) => readonly string[]];

/** Longer lines are not edited, because the patterns of the rules take quadratic time. */
const LINE_LENGTH_MAX = 500;
const SHOWN_LENGTH_MAX = 120;
const REPLACEMENTS_MAX = 4;

export const indentOf = (line: string): number => line.search(/[^ \t]|$/);

export const isContentLine = (line: string): boolean => !/^\s*(?:#|$)/.test(line);

export const isEditableLine = (line: string): boolean => isContentLine(line) && line.length <= LINE_LENGTH_MAX;

/** Returns one line for each match of the global `pattern`, with only that match replaced. */
function replaceEach(line: string, pattern: RegExp, replacement: string): string[] {
  return [...line.matchAll(pattern)]
    .slice(0, REPLACEMENTS_MAX)
    .map(({ 0: match, index }) =>
      line.slice(0, index).concat(replacement.split('$&').join(match), line.slice(index + match.length)),
    );
}

function replaceIfFound(line: string, pattern: RegExp, replacement: string): string[] {
  const replaced = line.replace(pattern, replacement);
  return replaced === line ? [] : [replaced];
}

const countOf = (line: string, character: string) => line.split(character).length - 1;

/** Inserts `closer` at the end of the line, before its comment, or before a comma, colon or bracket. */
function insertCloser(line: string, closer: string): string[] {
  const places = [...line.matchAll(/\s*[,}\]]|:\s|\s+#/g)].map(({ index }) => index).slice(-2 * REPLACEMENTS_MAX);
  const end = line.search(/\s+#\s|,?\s*$/);
  return [end, ...places].map((at) => line.slice(0, at) + closer + line.slice(at));
}

function closeQuote(line: string, quote: string): string[] {
  return countOf(line, quote) % 2 === 1 ? insertCloser(line, quote) : [];
}

function closeBracket(line: string, opener: string, closer: string): string[] {
  const isOpen = countOf(line, opener) > countOf(line, closer) && !/[{[]\s*$/.test(line);
  return isOpen ? insertCloser(line, closer) : [];
}

/** Quotes the value of a key or of a list item, if it has characters with a meaning in YAML. */
function quoteValue(line: string): string[] {
  return [/^(\s*(?:- +)?[\w-]+: +)(\S.*)$/, /^(\s*- +)(\S.*)$/].flatMap((pattern) => {
    const [, head = '', value = ''] = pattern.exec(line.trimEnd()) ?? [];
    const isSpecial = /:(?: |$)| #|^[@`%*&!|>"'[{#]/.test(value);
    const isKey = !head.includes(':') && /^[\w-]+:(?: |$)/.test(value);
    const isEnclosed = /^(?:\{.*\}|\[.*\]|[{[|>]|'[^']*'|"[^"]*")(?:\s+#.*)?$/.test(value);
    return isSpecial && !isKey && !isEnclosed ? [`${head}'${value.replaceAll("'", "''")}'`] : [];
  });
}

/** Mistakes that a user who is new to YAML makes on every line. */
const HABIT_RULES: readonly RepairRule[] = [
  [
    'a list item starts with a hyphen and a space',
    (line) => replaceIfFound(line, /^(\s*)(?:-(?=[^\s-])|[*•–—] )/, '$1- '),
  ],
  [
    'a space must follow the colon',
    (line) => replaceEach(line, /(?<=(?:^\s*(?:- +)?|[{,]\s*)[A-Za-z_][\w-]*):(?=\S)/g, ': '),
  ],
];

/** These rules match few lines of a valid file, so they can be tried on every line. */
export const TYPING_RULES: readonly RepairRule[] = [
  ...HABIT_RULES,
  ['a comment starts with #', (line) => replaceIfFound(line, /^(\s*)\/\//, '$1#')],
  [
    'typographic quotes are not quotes',
    (line) => (/[“”‘’]/.test(line) ? [line.replace(/[“”]/g, '"').replace(/[‘’]/g, "'")] : []),
  ],
  ['the closing quote is missing', (line) => [...closeQuote(line, '"'), ...closeQuote(line, "'")]],
  ['the closing brace is missing', (line) => closeBracket(line, '{', '}')],
  ['the closing bracket is missing', (line) => closeBracket(line, '[', ']')],
  [
    'a closing brace or bracket has no opening one',
    (line) =>
      countOf(line, '}') + countOf(line, ']') > countOf(line, '{') + countOf(line, '[')
        ? replaceIfFound(line, /(?<=\S\s*)[}\]](?=,?\s*$)/, '')
        : [],
  ],
  ['an IPv6 address needs quotes', (line) => replaceIfFound(line, /(?<!["'])\[[\da-f:.]+\]:\d+/gi, '"$&"')],
  [
    'a variable inside { } or [ ] needs quotes',
    (line) =>
      /^\s*(?:- +)?(?:[\w-]+: +)?[{[]/.test(line)
        ? replaceIfFound(
            line,
            /(?<=[[,] *|: +)[^\s"'{}[\],:](?:[^"'{}[\],:]*\{\w+\})+[^\s"'{}[\],]*(?= *[,}\]])/g,
            '"$&"',
          )
        : [],
  ],
  ['YAML misreads this text without quotes', quoteValue],
  [
    'a comma is missing',
    (line, nextLine) => [
      ...(/^\s*["{[]|^\s*[}\]]/.test(line) && /[^,{[\s]\s*$/.test(line) && /^\s*["{[]/.test(nextLine)
        ? [`${line.trimEnd()},`]
        : []),
      ...(/[{[]/.test(line) ? replaceEach(line, /(?<=[^\s,:{[-]) (?="?[\w-]+"?: )/g, ', ') : []),
    ],
  ],
];

/** These rules match many valid lines, so they are tried only near an error. */
export const STRUCTURE_RULES: readonly RepairRule[] = [
  [
    'a colon must follow the key',
    (line) => [
      ...replaceIfFound(line, /^(\s*(?:- +)?(?:[A-Za-z_][\w-]*|"\w+"))(?: *[=;] *| +(?=[^\s:])|$)/, '$1: '),
      ...replaceEach(line, /(?<=[{,] *(?:\w+|"\w+"))(?: *= *| +)(?=[^\s:,}])/g, ': '),
    ],
  ],
  [
    'the hyphen of a list item is missing',
    (line) =>
      /^\s*-/.test(line)
        ? []
        : [
            ...replaceIfFound(line, /^( *) {2}/, '$1- '),
            line.replace(/^ */, '$&- '),
            ...replaceIfFound(line, /^( *) /, '$1- '),
          ],
  ],
  [
    'this line is not a list item, so it has no hyphen',
    (line) => [...replaceIfFound(line, /^( *)- (?=\w+:)/, '$1  '), ...replaceIfFound(line, /^( *)- (?=\w+:)/, '$1')],
  ],
];

export function applyRules(rules: readonly RepairRule[], line: string, nextLine: string): LineRepair[] {
  return rules.flatMap(([problem, rewrite]) =>
    rewrite(line, nextLine).map((repaired) => {
      const text = repaired.trim();
      const shown = text.length > SHOWN_LENGTH_MAX ? `${text.slice(0, SHOWN_LENGTH_MAX)}…` : text;
      return { lines: [repaired], message: `${problem}: write \`${shown}\`` };
    }),
  );
}

/** Corrects the same mistake in all lines. Each repair has the zero-based index of its first line. */
export function correctHabits(lines: readonly string[]): (LineRepair & { readonly index: number })[] {
  return HABIT_RULES.flatMap((rule) => {
    const repairs = lines.map((line) => (isEditableLine(line) ? applyRules([rule], line, '')[0] : undefined));
    const index = repairs.findIndex((repair) => repair !== undefined);
    if (repairs.filter((repair) => repair !== undefined).length < 2) return [];
    const corrected = lines.map((line, i) => repairs[i]?.lines[0] ?? line).slice(index);
    return { index, lines: corrected, message: `${repairs[index]?.message}, and correct the later lines likewise` };
  });
}

const formatSpaces = (count: number) => `${count} ${count === 1 ? 'space' : 'spaces'}`;

const TAB_PROBLEM = 'YAML does not allow tabs in indentation';

/** Replaces the tabs of all `lines`, because an editor that inserts tabs does so on every line. */
export function expandTabs(lines: readonly string[]): LineRepair[] {
  return [2, 4, 8].map((width) => ({
    lines: lines.map((line) => line.replace(/^[ \t]+/, (indent) => indent.replaceAll('\t', ' '.repeat(width)))),
    message: `${TAB_PROBLEM}: replace each tab with ${formatSpaces(width)}`,
  }));
}

/** Moves the first of `lines` to the column `indent`: alone, and together with the lines that are nested in it. */
export function reindent(lines: readonly string[], indent: number): LineRepair[] {
  const [line = ''] = lines;
  const current = indentOf(line);
  const moved = ' '.repeat(indent) + line.slice(current);
  if (moved === line) return [];
  if (/^ *\t/.test(line))
    return [{ lines: [moved], message: `${TAB_PROBLEM}: indent this line by ${formatSpaces(indent)}` }];
  const correction = `by ${formatSpaces(indent)}, not ${current}`;
  const end = lines.findIndex((other, i) => i > 0 && isContentLine(other) && indentOf(other) <= current);
  const block = lines
    .slice(0, end === -1 ? undefined : end)
    .map((other) =>
      isContentLine(other) ? ' '.repeat(indentOf(other) + indent - current) + other.trimStart() : other,
    );
  const alone = { lines: [moved], message: `indent this line ${correction}`, isGuess: true } as const;
  return block.filter(isContentLine).length === 1
    ? [alone]
    : [
        alone,
        { lines: block, message: `indent this line ${correction}, and move its nested lines with it`, isGuess: true },
      ];
}
