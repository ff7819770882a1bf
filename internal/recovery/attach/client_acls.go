package attach

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// ACLs implements [Kafka].
func (c *Client) ACLs(ctx context.Context) (acls []attachplan.ACL, err error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode == kerr.SecurityDisabled.Code {
		return nil, ErrNoAuthorizer
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			acls = append(acls, attachplan.ACL{
				ResourceType: r.ResourceType.String(), ResourceName: r.ResourceName, PatternType: r.ResourcePatternType.String(),
				Principal: a.Principal, Host: a.Host, Operation: a.Operation.String(), Permission: a.PermissionType.String(),
			})
		}
	}
	return acls, codeError(resp.ErrorCode, resp.ErrorMessage)
}

// ClientNames implements [Kafka].
func (c *Client) ClientNames(ctx context.Context) (map[string][]string, error) {
	groups, err := c.admin.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	transactions, err := c.admin.ListTransactions(ctx, nil, nil)
	if err != nil {
		return nil, err
	}
	return map[string][]string{groupResource: groups.Groups(), transactionResource: transactions.TransactionalIDs()}, nil
}

// CreateACLs implements [Kafka].
func (c *Client) CreateACLs(ctx context.Context, acls []attachplan.ACL) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, a := range acls {
		one := kmsg.CreateACLsRequestCreation{ResourceName: a.ResourceName, Principal: a.Principal, Host: a.Host}
		var errs [4]error
		one.ResourceType, errs[0] = kmsg.ParseACLResourceType(a.ResourceType)
		one.ResourcePatternType, errs[1] = kmsg.ParseACLResourcePatternType(a.PatternType)
		one.Operation, errs[2] = kmsg.ParseACLOperation(a.Operation)
		one.PermissionType, errs[3] = kmsg.ParseACLPermissionType(a.Permission)
		if err := cmp.Or(errs[:]...); err != nil {
			return err
		}
		req.Creations = append(req.Creations, one)
	}
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		if err := codeError(r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}
