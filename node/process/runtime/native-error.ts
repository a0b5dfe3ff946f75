/** Explains why the native binary of lmdb cannot be loaded. */

/** The newest symbol versions that lmdb's Linux binaries import. A unit test compares them with the binaries. */
export const GLIBC_MIN = '2.34';
export const GLIBCXX_MIN = '3.4.29';

const PLATFORM_ADVICE = 'Use Debian 12, Ubuntu 22.04, RHEL 9 or newer, or the container image.';

/** Explains a failure to load lmdb's native binary. Returns null for any other error. */
export function explainNativeError(error: unknown, platform = `${process.platform}-${process.arch}`): string | null {
  const { code, message = '' } = Object(error) as { code?: string; message?: string };
  const [cause] = message.split('\n');
  if (code === 'ERR_DLOPEN_FAILED' && /GLIBC_\d/.test(message))
    return `lmdb needs glibc ${GLIBC_MIN} or newer, and this system's is older (${cause}). ${PLATFORM_ADVICE}`;
  if (code === 'ERR_DLOPEN_FAILED' && /GLIBCXX_\d|CXXABI_\d|libstdc\+\+/.test(message))
    return `lmdb needs libstdc++ with GLIBCXX_${GLIBCXX_MIN}, from GCC 11 or newer (${cause}). ${PLATFORM_ADVICE}`;
  if (code === 'ERR_DLOPEN_FAILED')
    return `the binary of lmdb cannot be loaded on ${platform} (${cause}). ${PLATFORM_ADVICE}`;
  if (/No native build was found/.test(message))
    return (
      `no binary of lmdb is installed for ${platform}. Binaries exist for Linux and macOS on x64 and arm64. ` +
      'Install Concord on this machine, without --omit=optional, instead of copying node_modules from another platform.'
    );
  return null;
}
