/**
 * Refuses arguments that would be read as something that the user probably did not mean, such as the key in
 * `write city, Oslo`. Double quotes state that an argument is intended.
 */
import { LOCK_MODE_WORDS, type LockMode } from '../../protocol/schema/services/locks.js';
import { shellQuote } from '../../protocol/util/shell-quote.js';
import type { ArgumentKind, ArgumentSpec, FlagSpec } from './command-spec.js';
import { TYPOGRAPHIC_QUOTE } from './json.js';
import { lexArgument, type Token, textOf } from './lexer.js';
import { quoteTruncated, usageError } from './usage-error.js';

/** A token, and the argument or flag that it was read as. */
export interface TokenUse {
  readonly token: Token;
  readonly parameter: Pick<ArgumentSpec | FlagSpec, 'name' | 'kind'>;
}

const NAME_KINDS: readonly ArgumentKind[] = [
  'queue',
  'key',
  'lock',
  'locks',
  'semaphore',
  'glob',
  'globs',
  'file',
  'texts',
];
/** The other kinds that accept any text. All remaining kinds reject stray characters with an error. */
const TEXT_KINDS: readonly ArgumentKind[] = ['value', 'text', 'path', 'pairs', 'fence'];

/** @throws ConcordError USAGE for the first token that is misread */
export function rejectMisreadArguments(uses: readonly TokenUse[]): void {
  const locks = uses.filter(({ parameter }) => parameter.kind === 'locks');
  const lastValueStart = uses.findLast(({ parameter }) => parameter.kind === 'value')?.token.start ?? -1;
  for (const use of uses) {
    const { token, parameter } = use;
    if (!NAME_KINDS.includes(parameter.kind) && !TEXT_KINDS.includes(parameter.kind)) continue;
    const problem =
      token.form === 'bare'
        ? (describeInvisibleCharacter(token) ??
          (locks.length > 1 && locks.includes(use) ? describeExtraLock(token, locks.indexOf(use)) : undefined) ??
          describePunctuation(use, token.start < lastValueStart))
        : describeSingleQuotes(token, parameter.kind);
    if (problem !== undefined) throw usageError(problem, token.start);
  }
}

/** Shows how to write `text` as a string. A shell removes one pair of quotes, so it needs two. */
export function spellString(text: string): string {
  const quoted = quoteTruncated(text);
  return `${quoted} (in a shell: ${shellQuote(quoted)})`;
}

/** Characters that look like a space or like nothing. Tabs, and the joiners of emoji and scripts, are intended. */
const INVISIBLE_CHARACTER =
  /(?![\t\n\r])[\p{Cc}\u00a0\u00ad\u2007\u200b\u200e\u200f\u202a-\u202f\u2060\u2066-\u2069\ufeff]/u;

function describeInvisibleCharacter({ text }: Token): string | undefined {
  const [character] = INVISIBLE_CHARACTER.exec(text) ?? [];
  if (character === undefined) return undefined;
  const code = character.charCodeAt(0).toString(16).padStart(4, '0').toUpperCase();
  return `${quoteTruncated(text)} contains an invisible or control character (U+${code}): retype it, or put it in double quotes if it is intended`;
}

/** A shell passes on what is between single quotes unchanged, so a line that is copied from one would differ here. */
export function describeSingleQuotes(token: Token, kind: ArgumentKind): string | undefined {
  if (token.form !== 'string' || !token.text.startsWith("'")) return undefined;
  if (token.text.replace(/\\['\\]/g, '').includes('\\'))
    return 'a backslash in single quotes is ambiguous: write \\\\ for a backslash, or use double quotes for an escape sequence such as \\n';
  const form = kind === 'value' ? lexArgument(textOf(token))?.form : undefined;
  if (form === undefined || form === 'bare') return undefined;
  return `the JSON in single quotes would be stored as a string: omit the single quotes for the value that it describes, or write ${quoteTruncated(textOf(token))} for the string`;
}

const MODE_BY_WORD: readonly (readonly [RegExp, LockMode])[] = [
  [/^(?:shared?|sh|read(?:er|-?only)?|ro)$/i, 's'],
  [/^(?:exclusive(?:ly)?|excl?|writer?|read-?write|rw)$/i, 'x'],
  [/^(?:update|upgrade?able)$/i, 'u'],
];
const MODE_BY_LETTER: Readonly<Record<string, LockMode>> = { s: 's', r: 's', x: 'x', w: 'x', u: 'u' };
const FLAG_WITHOUT_DASHES =
  /^(?:mode|wait|hold|delay|note|timeout|ttl)(?:$|=|:(?:$|\d+[a-z]+$|(?:[sux]|shared|update|exclusive)$))|^\d+(?:ms|[smhd])?$/i;
const FILLER = /^(?:locks?|and|as|for|in|on|with|@.*|[^\p{L}\p{N}]+)$/iu;

/** Every argument of `acquire` is a lock, so a word that is meant as something else takes one more lock. */
function describeExtraLock({ text }: Token, index: number): string | undefined {
  const letter = index > 0 && text.length === 1 ? MODE_BY_LETTER[text.toLowerCase()] : undefined;
  const mode = letter ?? MODE_BY_WORD.find(([pattern]) => pattern.test(text))?.[1];
  const subject = `${quoteTruncated(text)} would be the name of a separate lock`;
  const ifIntended = `For a lock of that name, write ${spellString(text)}`;
  if (mode !== undefined)
    return `${subject}: to choose the lock mode, use --mode ${LOCK_MODE_WORDS[mode]}. ${ifIntended}`;
  if (index > 0 && FLAG_WITHOUT_DASHES.test(text))
    return `${subject}: options are flags, as in --mode shared --wait 5s. ${ifIntended}`;
  return FILLER.test(text) ? `${subject}: list only lock names. ${ifIntended}` : undefined;
}

/** What is included in an argument by mistake, and what to do instead. */
type StrayPunctuation = readonly [pattern: RegExp, subject: string, advice: string];

const STRAY_PUNCTUATION: readonly StrayPunctuation[] = [
  [/[,，]$|^,/, 'the comma', 'separate arguments with spaces'],
  [/[;；]$/, 'the semicolon', 'end a command without one'],
  [/^[(（]|^[^(（]*[)）]$/, 'the parenthesis', 'put parentheses around all arguments or none'],
  [
    /^['`´]|^[^"]*"$|^[^']*[^'s]'$|^[a-z]'.*'$|^[a-z]".*"$|^\\".*\\"$|^\\'/,
    'the quote',
    'put a pair of " or \' around the whole string',
  ],
  [/^=/, 'the equals sign', 'separate arguments with spaces only'],
  [TYPOGRAPHIC_QUOTE, 'the typographic quote', 'use straight quotes (") to delimit a string'],
  [/^[\u2010-\u2015\u2212]./, 'the typographic dash', 'type -- before a flag and - before a number'],
];
const STRAY_IN_NAME: readonly StrayPunctuation[] = [
  [/^-[a-z]/i, 'the dash', 'start a flag with --'],
  [/^<.*>$/, 'the pair of angle brackets', 'omit it'],
];
const STRAY_BEFORE_VALUE: StrayPunctuation = [/[=:]$/, 'the last character', 'separate arguments with spaces only'];
const STRAY_BY_KIND: Readonly<Partial<Record<ArgumentKind, StrayPunctuation>>> = {
  locks: [/,/, 'the comma', 'separate locks with spaces'],
  pairs: [/=["'‘“]/, 'the quote', 'put the quotes around the whole name=value pair'],
};

/** True if `text` is refused without quotes, whatever argument it is. */
export function isAlwaysMisread(text: string): boolean {
  return INVISIBLE_CHARACTER.test(text) || STRAY_PUNCTUATION.some(([pattern]) => pattern.test(text));
}

const STRAY_IN_SOME = [...STRAY_IN_NAME, STRAY_BEFORE_VALUE, ...Object.values(STRAY_BY_KIND)];

/** True if the characters of `text` are refused without quotes in some argument, so that data needs the quotes. */
export function canBeMisread(text: string): boolean {
  return isAlwaysMisread(text) || /^[a-z-]+=/.test(text) || STRAY_IN_SOME.some(([pattern]) => pattern.test(text));
}

function describePunctuation({ token, parameter }: TokenUse, precedesValue: boolean): string | undefined {
  const isName = NAME_KINDS.includes(parameter.kind);
  const rules = [
    ...STRAY_PUNCTUATION,
    ...(isName ? STRAY_IN_NAME : []),
    isName && precedesValue ? STRAY_BEFORE_VALUE : undefined,
    STRAY_BY_KIND[parameter.kind],
    [new RegExp(`^${parameter.name}=`), `${parameter.name}=`, 'pass arguments by position'] as const,
  ];
  const [_pattern, subject, advice] = rules.find((rule) => rule?.[0].test(token.text)) ?? [];
  if (subject === undefined) return undefined;
  return `${subject} would be part of the ${isName ? 'name' : 'value'}: ${advice}, or write ${spellString(token.text)} if it is intended`;
}
