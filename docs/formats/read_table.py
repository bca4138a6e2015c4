"""Every entry of a BeachDB table, with nothing but Python: python3 read_table.py 000007.sst

An SSTable of version 4 also needs the package `zstandard`.
"""

import struct
import sys
import zlib
from itertools import accumulate


def fold(value):
    return (value ^ value >> 32) & 0xFFFFFFFF


def lz4_size(data, at, size):
    """A size of 15 continues in the next bytes, up to one that is not 255."""
    while size >= 15:
        size, at = size + data[at], at + 1
        if data[at - 1] < 255:
            break
    return size, at


def unpack_lz4(data):
    out, at = bytearray(), 0
    while True:
        token = data[at]
        size, at = lz4_size(data, at + 1, token >> 4)
        out += data[at : at + size]
        at += size
        if at == len(data):
            return bytes(out)
        distance = data[at] | data[at + 1] << 8
        size, at = lz4_size(data, at + 2, token & 15)
        for _ in range(size + 4):
            out.append(out[-distance])


def unpack_zstd(data: bytes, stored: bytes, compression: int) -> bytes:
    """Decompresses a block. If it needs the dictionary, this takes the copy at the start of the file."""
    import zstandard

    end = 2 + int.from_bytes(data[:2], "little")
    dictionary = None if compression == 3 else zstandard.ZstdCompressionDict(data[2:end])
    return zstandard.ZstdDecompressor(dict_data=dictionary).decompress(stored[end:] if compression == 5 else stored)


def block_entries(data, file_id, offset, size):
    """Keys, trailers and values of a block, whose checksum is verified. An index may be several blocks in one."""
    content, end = data[offset : offset + size - 12], offset + size - 12
    _kind, compression, _size, crc = struct.unpack_from("<BBxxII", data, end)
    assert zlib.crc32(data[offset : end + 8]) ^ fold(file_id) ^ fold(offset) == crc, "checksum"
    if compression:
        content = unpack_lz4(content) if compression <= 2 else unpack_zstd(data, content, compression)
    while content:
        count, is_wide, prefix_size = struct.unpack_from("<IBxH", content)
        trailers = content[8 + prefix_size : 8 + prefix_size + 8 * count]
        ends = struct.Struct(f"<{2 * count}{'I' if is_wide else 'H'}")
        key_at = 8 + prefix_size + 8 * count + ends.size
        ends = ends.unpack_from(content, key_at - ends.size)
        keys, values = ends[:count], ends[count:]
        if compression >= 2:  # sizes instead of ends, and the first byte of all trailers before the second
            keys, values = accumulate(keys), accumulate(values)
            trailers = bytes(trailers[i % 8 * count + i // 8] for i in range(8 * count))
        keys, values = [0, *keys], [0, *values]
        value_at = key_at + keys[-1]
        for i, (trailer,) in enumerate(struct.iter_unpack("<Q", trailers)):
            key = content[8 : 8 + prefix_size] + content[key_at + keys[i] : key_at + keys[i + 1]]
            yield key, trailer, content[value_at + values[i] : value_at + values[i + 1]]
        content = content[value_at + values[-1] :]


def read_table(path):
    """Stored keys, sequence numbers, kinds and values, newest versions first."""
    data = open(path, "rb").read()
    file_id, index, version, magic = struct.unpack("<Q24x12sH10x8s", data[-64:])
    assert version in (1, 2, 4) and magic == b"BEACHSST", "not a table of version 1, 2 or 4"
    for _, _, handle in block_entries(data, file_id, *struct.unpack("<QI", index)):
        for key, trailer, value in block_entries(data, file_id, *struct.unpack("<QI", handle[:12])):
            yield key, trailer >> 8, trailer & 255, value


if __name__ == "__main__":
    for entry in read_table(sys.argv[1]):
        print(*entry)
