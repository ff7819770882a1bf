package azure

import "github.com/tierfs/tierfs/internal/objstore"

// PermissionName implements objstore.Service with the data actions of Azure's roles. The
// permission to read blobs includes listing them.
func (s *Store) PermissionName(r objstore.Permission) string {
	return "Microsoft.Storage/storageAccounts/blobServices/containers/blobs/" + map[objstore.Permission]string{
		objstore.PermissionPut: "write", objstore.PermissionGet: "read", objstore.PermissionList: "read", objstore.PermissionDelete: "delete",
	}[r]
}
