package azure

import "github.com/tierfs/tierfs/objstore"

// RightName implements objstore.RightNamer with the data actions of Azure's roles. The permission
// to read blobs includes listing them.
func (s *Store) RightName(r objstore.Right) string {
	return "Microsoft.Storage/storageAccounts/blobServices/containers/blobs/" + map[objstore.Right]string{
		objstore.RightPut: "write", objstore.RightGet: "read", objstore.RightList: "read", objstore.RightDelete: "delete",
	}[r]
}
