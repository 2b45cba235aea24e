//! Reads an initrd to its end. It is a row of cpio archives, of which the last is usually compressed
//! (Documentation/driver-api/early-userspace/buffer-format.rst in Linux 6.12).

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::sync::Mutex;

use facts::system::boot::Initrd;
use jiff::Timestamp;

use super::inputs::changed_at;
use crate::host::Host;
use crate::process::lock::locked;

const CPIO: &[u8] = b"07070";
const HEADER_BYTES: usize = 110;
const COMPRESSORS: [(&[u8], &str); 3] = [
    (b"\x28\xb5\x2f\xfd", "/usr/bin/zstd"),
    (b"\x1f\x8b", "/usr/bin/gzip"),
    (b"\xfd7zXZ", "/usr/bin/xz"),
];

/// The last result, with the file's path and time. A test takes up to a second.
static LAST: Mutex<Option<(String, Option<Timestamp>, Initrd)>> = Mutex::new(None);

pub(super) fn test(host: &Host, path: &str) -> Initrd {
    let at = changed_at(host, path);
    if let Some((last_path, last_at, result)) = &*locked(&LAST)
        && (last_path.as_str(), *last_at) == (path, at)
    {
        return *result;
    }

    let result = read_to_end(host, path).unwrap_or(Initrd::Untested);
    if result != Initrd::Untested {
        *locked(&LAST) = Some((path.to_owned(), at, result));
    }
    result
}

fn read_to_end(host: &Host, path: &str) -> Option<Initrd> {
    let mut file = BufReader::new(host.open_local(path)?);
    let has_init = match skip_plain_archives(&mut file) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Some(Initrd::Damaged),
        other => other.ok()?,
    };

    let at = file.stream_position().ok()?;
    let mut file = file.into_inner();
    let mut magic = Vec::new();
    file.seek(SeekFrom::Start(at)).ok()?;
    (&file).take(8).read_to_end(&mut magic).ok()?;
    file.seek(SeekFrom::Start(at)).ok()?;

    // Without `init`, there is only the archive with the microcode.
    let mut is_complete = has_init;
    if !magic.is_empty() {
        let (_, program) = COMPRESSORS.iter().find(|(own, _)| magic.starts_with(own))?;
        is_complete = host
            .run_tool_on(program, &["-t"], Some(file))
            .ok()??
            .is_success;
    }
    Some(if is_complete {
        Initrd::Complete
    } else {
        Initrd::Damaged
    })
}

/// Reads up to the compressed part, or to the end. Returns whether it has passed the program `init`.
fn skip_plain_archives(file: &mut BufReader<File>) -> io::Result<bool> {
    let (mut has_init, mut is_in_archive) = (false, false);
    loop {
        match file.fill_buf()?.first() {
            Some(0) if !is_in_archive => {
                file.consume(1);
                continue;
            }
            first if !is_in_archive && first != CPIO.first() => return Ok(has_init),
            _ => {}
        }

        let mut header = [0; HEADER_BYTES];
        file.read_exact(&mut header)?;
        let (Some(data_bytes), Some(name_bytes)) = (field(&header, 6), field(&header, 11)) else {
            return Err(io::ErrorKind::InvalidData.into());
        };

        // Both the name and the data are padded to a multiple of four bytes from the header's start.
        let mut name = Vec::new();
        let padded = (HEADER_BYTES as u64 + u64::from(name_bytes)).next_multiple_of(4);
        (&mut *file)
            .take((padded - HEADER_BYTES as u64).min(4096))
            .read_to_end(&mut name)?;
        file.seek_relative(i64::from(data_bytes) + i64::from(data_bytes.wrapping_neg() % 4))?;

        has_init |= name.starts_with(b"init\0");
        is_in_archive = !name.starts_with(b"TRAILER!!!\0");
    }
}

/// Returns one of the header's numbers, which have eight hexadecimal digits each.
fn field(header: &[u8], index: usize) -> Option<u32> {
    let digits = header.strip_prefix(CPIO)?.get(1 + index * 8..)?.get(..8)?;
    u32::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}
