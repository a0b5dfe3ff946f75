// Shrinks the JavaScript of the package concord-client, which must stay below 1 MB. Stack traces stay readable: classes,
// methods and top-level functions keep their names, and only local names, constants and private fields are
// shortened. esbuild's `keepNames` is no substitute, because it slows down the creation of closures and V8 ignores it for
// the class of a frame.
import { transformSync } from 'esbuild';

const OPTIONS = { minifyWhitespace: true, minifySyntax: true, target: 'node20' };
/** The name of a private method, or of a private field that holds a function. */
const PRIVATE_FUNCTION = /#(\w+)(?=\(| = (?:async )?\()/g;
/** Disguises a private name as a property, which esbuild does not rename. */
const PRIVATE_MARK = '$private$';
/** The bundler gives a class that refers to itself an inner name, which is a local name. */
const SELF_REFERRING_CLASS = /^var (\w+) = class (_\w+)\b(.*?^\});/gms;
/** The declaration of a top-level constant or imported module, whose name appears in no stack frame. */
const CONSTANT = /^var ([A-Z][A-Z\d_]{3,}|import_\w+) = /gm;

/** Minifies a CommonJS bundle of esbuild. */
export function minify(bundle) {
  // esbuild would drop the final list of exports as dead code, but Node.js reads it to resolve named imports.
  const exportList = bundle.lastIndexOf('0 && (module.exports');
  // Lines stay short, because Node.js prints the source line of an uncaught error.
  const { code } = transformSync(shortenLocalNames(bundle.slice(0, exportList)), { ...OPTIONS, lineLimit: 120 });
  return code + bundle.slice(exportList);
}

function shortenLocalNames(code) {
  const functions = new Set([...code.matchAll(PRIVATE_FUNCTION)].map(([, name]) => name));
  // A renamed declaration leaves its references unbound, and `define` renames exactly those.
  const define = {};
  const disguised = code
    .replace(CONSTANT, (_, name) => {
      define[name] = `$${Object.keys(define).length.toString(36)}$`;
      return `var ${define[name]} = `;
    })
    .replace(SELF_REFERRING_CLASS, 'class $2$3\nvar $1 = $2;')
    .replace(/#(\w+)/g, (text, name) => (functions.has(name) ? PRIVATE_MARK + name : text));
  // Without a `format`, esbuild treats the code as a script, whose top-level names it must keep.
  return transformSync(disguised, { ...OPTIONS, define, minifyIdentifiers: true }).code.replaceAll(PRIVATE_MARK, '#');
}
