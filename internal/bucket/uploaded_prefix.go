package bucket

// UploadedBelowKey is the metadata entry with the end of the partition's contiguous prefix of
// uploaded segments when an upload began, as a decimal offset. It is below the segment's base offset
// if earlier uploads were still outstanding. Objects of tierfs 0.4.0 and earlier lack it.
const UploadedBelowKey = "uploadedbelow"
